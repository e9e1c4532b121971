// Open transactions: readers of their partitions wait for them.

import { get, poll } from './api.js';
import { h, notice, put } from './dom.js';
import { many, span } from './format.js';
import { keyed, table } from './list.js';

/** @typedef {{id: string, age_ms: number, timeout_ms: number, partition_count: number, partitions: string[]}} Transaction */

/** @param {Transaction} transaction */
function partitionsOf({ partitions, partition_count: total }) {
  return (partitions.slice(0, 3).join(', ') || 'none') + (total > 3 ? ` and ${total - 3} more` : '');
}

/** @param {{main: HTMLElement, signal: AbortSignal}} view */
export function transactions({ main, signal }) {
  const says = notice();
  const summary = h('p.quiet', { role: 'status' });
  const all = table(signal, 'Open transactions', 'transaction', {
    Id: (/** @type {Transaction} */ { id }) => id,
    Age: keyed((/** @type {Transaction} */ each) => each.age_ms, span),
    Timeout: keyed((/** @type {Transaction} */ each) => each.timeout_ms, span),
    Partitions: partitionsOf,
  }, null);
  main.append(h('h1', {}, 'Transactions'), says, summary, all.element);

  poll(signal, 2000, says, async () => {
    const { count, transactions: open } = await get(['transactions'], {}, signal);
    put(summary, count ? `${many(count, 'open transaction')}. Readers of these partitions wait; TXN ABORT id=<id> ends one.` : 'No transaction is open.');
    all.element.hidden = !count;
    all.show(open);
  });
}
