// Requests to the broker's search, and the export of what it finds.

import { insist, persist, registry } from './api.js';
import { adoptDecoded } from './decode.js';
import { h } from './dom.js';
import { encode } from './format.js';

/** @typedef {Record<string, any>} LogRecord */
/** @typedef {Record<string, string>} Query The parameters in the page's URL. */

/** A longer cursor is sent in a POST, because servers and proxies limit the length of a URL. */
const URL_CURSOR_MAX = 3000;

/** A URL without an order reads forwards if it names a start. */
export const orderOf = (/** @type {Query} */ query) => (query.follow ? 'newest' : query.order || (query.from ? 'oldest' : 'newest'));

export const toParameters = (/** @type {Record<string, any>} */ values) => new URLSearchParams(Object.entries(values).filter(([, value]) => (value ?? '') !== ''));

/** One search, with its progress so far. */
export class Search {
  /** @type {string?} */
  cursor = null;
  /** @type {string?} The cursor for records that arrive after its start. */
  follow = null;
  isEnd = false;
  remaining = 0;
  found = 0;
  covered = { records: 0, bytes: 0, undecoded: 0, unjudged: 0 };
  /** @type {{ partition: number, offset: number, reason: string }?} A record that the filter could not judge. */
  unjudged = null;
  /** @type {string[]?} The filter's fields that no record has had so far. */
  unseenFields = null;
  /** @type {{ partition: number, from: number, to: number }[]} */
  lost = [];
  /** @type {number[]} */
  offline = [];

  constructor(/** @type {string} */ topic, /** @type {Query} */ query) {
    const { search: text, filter, partition, from, to, isolation, key_as, value_as } = query;
    this.topic = topic;
    this.parameters = { text, filter, partition, from, to, isolation, key_as, value_as, order: orderOf(query) };
  }

  /**
   * Makes one request. If that is aborted, the search stays where it was.
   * @param {{ max: number, whole?: boolean, cells?: boolean, wait?: number }} options
   * @param {AbortSignal} signal
   * @returns {Promise<LogRecord[]>}
   */
  async next(options, signal) {
    const { topic, cursor } = this;
    const parameters = { ...this.parameters, ...options };
    const response = cursor && cursor.length > URL_CURSOR_MAX
      ? await persist(() => registry(`api/topics/${encode(topic)}/search?${toParameters(parameters)}`, signal, { cursor }), signal)
      : await insist(['topics', topic, 'search'], { ...parameters, cursor }, signal);
    const { records, next, end, remaining, covered, lost = [], offline = [] } = response;
    await persist(() => adoptDecoded(topic, records, signal), signal);
    signal.throwIfAborted();
    if (parameters.isolation) for (const record of records) record.uncommitted = true;
    Object.assign(this, { cursor: next, isEnd: end, remaining, offline, lost: this.lost.concat(lost) });
    this.follow ??= response.follow;
    this.unjudged ??= response.unjudged;
    /** @type {string[]} */
    const unseen = response.unseen_fields ?? [];
    this.unseenFields = (this.unseenFields ?? unseen).filter((name) => unseen.includes(name));
    this.found += records.length;
    for (const name of /** @type {const} */ (['records', 'bytes', 'undecoded', 'unjudged'])) this.covered[name] += covered[name];
    return records;
  }
}

/** The query for one record, with the decoders of `query`. */
export const queryFor = (/** @type {Query} */ { isolation, key_as, value_as }, /** @type {LogRecord} */ { partition, offset }) => (
  { isolation, key_as, value_as, partition: String(partition), from: String(offset), to: String(BigInt(offset) + 1n) });

/** Saves lines as a file. */
export function saveLines(/** @type {string} */ name, /** @type {BlobPart[]} */ parts, type = 'application/jsonl') {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}
