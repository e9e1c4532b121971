// Records of a topic: read, searched, or followed as they come.

import { Refusal, insist, seen, sleep } from './api.js';
import { field, h, heading, notice, put, search, shown } from './dom.js';
import { count, many, offsetForm, size, time, toTopic } from './format.js';
import { list } from './list.js';
import { card, preview } from './record.js';

/** Records for one request, and for a page of what was asked. */
const BATCH = 200;
/** A page left open keeps no more records, and no more text, than this. */
const KEPT = 2000;
const KEPT_LETTERS = 16e6;
/** Pause between two requests of a tail, in ms. */
const BREATH = 250;

const letters = ({ key, key_base64: keyBytes, value, value_base64: valueBytes, headers = [] }) => [key, keyBytes, value, valueBytes, ...headers.flat()]
  .reduce((sum, text) => sum + (text?.length ?? 0), 200);

const isToday = (ms) => new Date(ms).toDateString() === new Date().toDateString();

function row(open) {
  const place = h('button', { type: 'button', onclick: () => open(of) });
  const [when, key, value] = ['when', 'what', 'what'].map((name) => h(`span.${name}`, { role: 'cell' }));
  const element = h('div.row.entry', { onclick: () => place.focus() || open(of) }, h('span', { role: 'cell' }, place), when, key, value);
  let of = null;
  return {
    element,
    fill(record) {
      if (of === record) return;
      of = record;
      put(place, `${record.partition} / ${record.offset}`);
      put(when, isToday(record.timestamp) ? time(record.timestamp).slice(11) : time(record.timestamp).slice(0, 19));
      key.replaceChildren(preview(record, 'key'));
      value.replaceChildren(preview(record, 'value'));
    },
  };
}

/** `0:400,1:12` as `[[0, 400], [1, 12]]`. */
const places = (cursor) => cursor.split(',').filter((place) => /^\d+:\d+$/.test(place)).map((place) => place.split(':').map(Number));

const total = (cursor) => places(cursor).reduce((sum, [, offset]) => sum + offset, 0);

export function records({ main, parts: [, topic], query, signal }) {
  const here = toTopic(topic);
  const says = notice();
  const partition = h('select', {}, h('option', { value: '' }, 'all'));
  const from = field({ placeholder: '-50', title: '42, earliest, -10, -5m or 2026-01-31 14:00', size: 16 });
  const text = search('Search', { placeholder: 'text in key, value or headers' });
  const follow = h('button', { type: 'button', onclick: () => ask({ follow: 1 }) }, 'Follow');
  const stop = h('button', { type: 'button', hidden: true, onclick: () => run.abort() }, 'Stop');
  const more = h('button.copy', { type: 'button', hidden: true, onclick: () => go(state.query, state.cursor) }, 'Continue');
  const done = h('progress', { max: 1, value: 0, 'aria-label': 'Part of the records looked at' });
  const words = h('p.quiet', { role: 'status' });
  const detail = h('aside', { 'aria-label': 'Record' }, h('p.quiet', {}, 'Choose a record to see all of it. The arrow keys move through the list.'));
  const open = (record) => {
    detail.replaceChildren(h('button.close', { type: 'button', 'aria-label': 'Close', onclick: close }, '×'), card(topic, record));
    detail.classList.add('open');
  };
  const close = () => detail.classList.remove('open');
  const all = list({ signal, label: 'Records', height: 30, row: () => row(open), inner: true, onactive: open });
  main.append(
    heading([shown(topic)], here, 'Records'),
    h('form.bar-of-tools', { onsubmit: (event) => { event.preventDefault(); ask({}); } },
      h('label', {}, 'Partition ', partition), h('label', {}, 'From ', from), h('label.wide', {}, 'Search ', text), h('button', {}, 'Read'), follow, stop),
    h('div.progress', {}, done, words, more), says, h('div.split', {}, all.element, detail));
  detail.addEventListener('keydown', (event) => event.key === 'Escape' && close());

  const state = { query: {}, cursor: null, items: [], covered: null, found: 0, skipped: 0, latest: new Map() };
  let run = new AbortController();
  signal.addEventListener('abort', () => run.abort(), { once: true });

  function ask(extra) {
    const asked = { from: offsetForm(from.value), partition: partition.value, search: text.value, ...extra };
    const next = `${here}/records?${new URLSearchParams(Object.entries(asked).filter(([, value]) => value !== ''))}`;
    if (location.hash === next) start(asked);
    else location.hash = next;
  }

  function start(asked) {
    from.value = asked.from ?? '';
    text.value = asked.search ?? '';
    partition.value = asked.partition ?? '';
    Object.assign(state, { items: [], covered: { records: 0, bytes: 0 }, found: 0, skipped: 0 });
    all.show([]);
    go(asked, asked.from || (asked.search ? 'earliest' : '-50'));
  }

  function add(found) {
    const isAtEnd = all.frame.scrollTop + all.frame.clientHeight > all.frame.scrollHeight - 40;
    state.found += found.length;
    state.items = state.items.concat(found);
    let room = KEPT_LETTERS;
    let first = state.items.length;
    while (first > 0 && state.items.length - first < KEPT && room > 0) {
      first -= 1;
      room -= letters(state.items[first]);
    }
    state.items = state.items.slice(first);
    all.show(state.items, isAtEnd && state.query.follow ? 0 : first);
    if (isAtEnd && state.query.follow) {
      all.frame.scrollTop = all.frame.scrollHeight;
      all.draw();
    }
  }

  /** Says how far it is: `left` offsets are still to be looked at. */
  function tell(isRunning, isEnd) {
    const { query: asked, covered, found, skipped } = state;
    const left = isEnd ? 0 : places(state.cursor).reduce((sum, [part, offset]) => sum + Math.max(0, (state.latest.get(part) ?? 0) - offset), 0);
    done.hidden = Boolean(asked.follow);
    done.value = covered.records + left ? covered.records / (covered.records + left) : 1;
    put(words, [
      asked.follow && isRunning && 'Following: ', asked.search && `${count(found)} found in `, `${many(covered.records, 'record')} (${size(covered.bytes)})`,
      left > 0 && `, about ${count(left)} left`, skipped > 0 && `, ${count(skipped)} came too fast to show`, isEnd && !asked.follow && ', to the end',
    ].filter(Boolean).join(''));
    stop.hidden = !isRunning;
    more.hidden = isRunning || (isEnd && !asked.follow);
  }

  async function ends(mine) {
    const { partitions } = await insist(['topics', topic], {}, mine);
    state.latest = new Map(partitions.map((each) => [each.partition, each.latest]));
    if (partition.length !== partitions.length + 1) {
      partition.replaceChildren(h('option', { value: '' }, 'all'), ...partitions.map((each) => h('option', {}, each.partition)));
      partition.value = state.query.partition ?? '';
    }
  }

  /** Reads from `cursor` on: a page, all that a search covers, or without end. */
  async function go(asked, cursor) {
    run.abort();
    run = new AbortController();
    const mine = run.signal;
    Object.assign(state, { query: asked, cursor });
    const target = state.found + BATCH;
    let isEnd = false;
    let behind = 0;
    says.say(null);
    try {
      await ends(mine);
      while (!mine.aborted) {
        // Who follows sees the newest: after some full answers in a row, the tail jumps to the end.
        const jumps = asked.follow && !asked.search && behind > 3;
        const answer = await insist(['topics', topic, 'records'], {
          from: jumps ? '-50' : cursor, partition: asked.partition, search: asked.search, max: BATCH, wait: asked.follow && isEnd ? 30000 : null,
        }, mine);
        if (jumps) state.skipped += total(answer.next) - total(cursor) - answer.covered.records;
        cursor = answer.next;
        isEnd = answer.end;
        behind = isEnd || jumps ? 0 : behind + 1;
        state.cursor = cursor;
        if (answer.lost) says.say(answer.lost.map((lost) => `Offsets ${count(lost.from)} to ${count(lost.to - 1)} of partition ${lost.partition} are damaged or already deleted.`).join(' '));
        state.covered.records += answer.covered.records;
        state.covered.bytes += answer.covered.bytes;
        add(answer.records);
        if (!asked.follow && (isEnd || state.found >= target)) break;
        tell(true, isEnd);
        if (asked.follow) await sleep(BREATH);
        if (asked.follow) await seen(mine);
      }
    } catch (error) {
      if (!mine.aborted && !(error instanceof Refusal)) throw error;
      if (!mine.aborted) says.say(error.message);
    }
    if (run.signal === mine && !signal.aborted) tell(false, isEnd);
  }

  start(query);
  return start;
}
