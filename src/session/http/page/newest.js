// The records of several partitions, newest first. A log is only read forwards, so each partition is read in windows that move towards its start.

/** @typedef {{ partition: number, offset: number, timestamp: number }} LogRecord */
/** @typedef {{ partition: number, from: number, to: number, max: number }} OffsetRange */
/** @typedef {(range: OffsetRange) => Promise<{ records: LogRecord[], end: boolean }>} Read */
/** @typedef {{ partition: number, earliest: number, before: number, window: number, buffer: LogRecord[] }} Cursor */

/** Records in one response. */
const MAX = 256;
/** Requests in flight. */
const PARALLEL = 4;

/** @param {Cursor} cursor */
const needsRead = ({ buffer, before, earliest }) => buffer.length === 0 && before > earliest;

/**
 * Buffers the records before a cursor. The window grows to cross the gaps of a compacted log, and shrinks until one response covers it.
 * @param {Cursor} cursor
 * @param {Read} read
 */
async function fill(cursor, read) {
  while (needsRead(cursor)) {
    const from = Math.max(cursor.earliest, cursor.before - cursor.window);
    const width = cursor.before - from;
    const { records, end } = await read({ partition: cursor.partition, from, to: cursor.before, max: MAX });
    if (end || width === 1) Object.assign(cursor, { buffer: records, before: from, window: records.length < MAX / 2 ? width * 2 : width });
    else cursor.window = Math.ceil(width / 2);
  }
}

/** Merges partitions by timestamp; within a partition, offsets descend. */
export class Newest {
  /** @param {{ partition: number, earliest: number, latest: number }[]} partitions */
  constructor(partitions) {
    const window = Math.ceil(MAX / 2 / partitions.length);
    /** @type {Cursor[]} */
    this.cursors = partitions.map(({ partition, earliest, latest }) => ({ partition, earliest, before: latest, window, buffer: [] }));
  }

  /** How many older records there are, gaps included. */
  get remaining() {
    return this.cursors.reduce((sum, { before, earliest, buffer }) => sum + before - earliest + buffer.length, 0);
  }

  /**
   * The next records: up to `max`, and fewer when a partition must be read again. If `read` fails, no record is skipped.
   * @param {number} max
   * @param {Read} read
   * @returns {Promise<LogRecord[]>}
   */
  async next(max, read) {
    const queue = this.cursors.values();
    await Promise.all(Array.from({ length: PARALLEL }, async () => {
      for (const cursor of queue) await fill(cursor, read);
    }));
    /** @param {Cursor} cursor */
    const time = ({ buffer }) => buffer.at(-1)?.timestamp ?? -Infinity;
    const records = [];
    while (records.length < max && this.remaining > 0 && !this.cursors.some(needsRead)) {
      const newest = this.cursors.reduce((best, cursor) => (time(cursor) > time(best) ? cursor : best));
      records.push(...newest.buffer.splice(-1));
      // Partitions with equal timestamps take turns.
      this.cursors.push(...this.cursors.splice(this.cursors.indexOf(newest), 1));
    }
    return records;
  }
}
