// Made-up data of a small shop, for the manual's screenshots.

import { writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';

const CUSTOMERS = ['anna', 'ben', 'chiara', 'dmitri', 'emre', 'fatima', 'goran'];
const CITIES = ['München', 'Lyon', 'Porto', 'Kraków', 'Malmö'];

const pick = (list, i) => list[i % list.length];
const times = (length, make) => Array.from({ length }, (_, i) => make(i));

const order = (i) => ({
  id: 100000 + i,
  city: pick(CITIES, i),
  amount: (i * 7919 % 25000) / 100,
  payment: { method: pick(['CARD', 'INVOICE', 'WALLET'], i), status: i % 23 ? 'PAID' : 'FAILED' },
});

const PAYMENT_VERSIONS = [
  [{ name: 'order', type: 'long' }, { name: 'cents', type: 'int' }, { name: 'method', type: 'string' }],
  [{ name: 'order', type: 'long' }, { name: 'cents', type: 'long' }, { name: 'method', type: 'string' }, { name: 'currency', type: 'string', default: 'EUR' }],
];

/** Fills a broker that runs with --http-writes. One group and one producer have a problem. */
export async function fillShop(broker) {
  async function run(words, input) {
    await writeFile(`${broker.directory}/input`, input.map((each) => `${JSON.stringify(each)}\n`).join(''));
    broker.bash(`mini-broker ${words} -b 127.0.0.1:${broker.port} <input`);
  }
  const produce = (words, length, toValue) => run(`produce --json ${words}`, times(length, (i) => ({
    key: pick(CUSTOMERS, i), value: toValue(i), timestamp: Date.now() - (length - i) * 700, headers: [['source', pick(['web', 'app'], i)]],
  })));

  await broker.say('CREATE orders partitions=3 segment.bytes=256KiB', 'CREATE payments partitions=2', 'CREATE customers cleanup.policy=compact', 'CREATE page-views', 'CREATE invoices max.message.bytes=64KiB');
  for (const fields of PAYMENT_VERSIONS) await run('schemas register payments-value input', [{ type: 'record', name: 'Payment', namespace: 'shop', fields }]);
  await produce('orders', 20000, order);
  await produce('payments --schema payments-value', 9000, (i) => ({ order: order(i).id, cents: Math.round(order(i).amount * 100), method: order(i).payment.method }));
  await produce('customers', 700, (i) => ({ city: pick(CITIES, i) }));
  await produce('page-views', 16000, (i) => ({ path: `/products/${i % 97}` }));
  await broker.say(...times(3, (i) => `COMMIT billing orders/${i} latest`), 'COMMIT analytics page-views 0', 'TRIM page-views 1200');
  for (let tries = 0; tries < 3; tries += 1) await broker.produce('invoices', 'anna', 'x'.repeat(90000)).catch(() => {});
}

/** Starts a consumer that is about twice as fast as `trade`. */
export function recommend(broker) {
  const socket = connect(broker.port, '127.0.0.1');
  socket.write('CONSUME recommendations page-views max_inflight=65\n');
  createInterface({ input: socket }).on('line', (line) => {
    const [partition, offset] = line.split('\t');
    if (offset) setTimeout(() => socket.destroyed || socket.write(`ACK ${partition} ${offset}\n`), 500);
  });
  return socket;
}

/** A moment of traffic. */
export const trade = (socket, i) => socket.write([...times(25 + Math.round(8 * Math.sin(i / 17)) + i * 7 % 20, (n) => `PUT page-views {"path":"/products/${n}"}`), 'READ page-views -25',
  ...times(1 + i % 5, (n) => `PUT orders:${pick(CUSTOMERS, n)} ${JSON.stringify(order(20000 + 5 * i + n))}`), ...times(3, (n) => `COMMIT billing orders/${n} latest`), ''].join('\n'));
