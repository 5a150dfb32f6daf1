// A read of a topic: a page, a search or a live view. A tab has at most one.

import { ApiError, apiUrl, getLines } from "../api.js";
import { redraw } from "../view.js";

export const MAX_ROWS = 500;
const MAX_UNREADABLE = 5;
/** Rows that arrive faster than this are drawn together. */
const LIVE_REDRAW_MS = 250;

/** @param {{partition: number, offset: Int64}} record */
export const position = (record) => `${record.partition}@${record.offset}`;

export class RecordStream {
  /**
   * In the order shown.
   * @type {LogRecord[]}
   */
  rows = [];
  /**
   * Live records that are not shown yet, oldest first.
   * @type {LogRecord[]}
   */
  #waiting = [];
  waitingCount = 0;
  found = 0;
  /** Offsets that a live view left out to keep up. */
  skipped = 0n;
  readBytes = 0;
  /**
   * "hidden" is stopped until the tab is shown again.
   * @type {"reading" | "stopped" | "hidden" | "limit" | "end"}
   */
  state = "reading";
  /** @type {StreamLine["start"]} */
  start;
  /** @type {StreamLine["progress"]} */
  progress;
  /** @type {string | undefined} */
  error;
  /**
   * Errors by partition.
   * @type {Map<number, string>}
   */
  unavailable = new Map();
  /** @type {NonNullable<StreamLine["unreadable"]>[]} */
  unreadable = [];
  unreadableCount = 0;
  /**
   * Where to resume.
   * @type {string | null}
   */
  next = null;
  /**
   * The positions held when it resumed: those past `next` come again.
   * @type {Set<string>}
   */
  #repeated = new Set();
  #request = new AbortController();
  #redrawScheduled = false;

  /** @param {Query} query */
  constructor(query) {
    this.query = query;
    this.live = !!query.follow;
  }

  /** Starts, or resumes where it stopped. */
  async read() {
    this.#request.abort();
    const { signal } = (this.#request = new AbortController());
    const resumed = this.next ? { next: this.next, from: null, direction: null, partition: null } : {};
    const url = apiUrl("topics/:topic/records", { ...this.query, ...resumed });
    const readBefore = this.readBytes;
    this.#repeated = new Set([...this.rows, ...this.#waiting].map(position));
    this.state = "reading";
    this.error = undefined;
    this.unavailable.clear();
    redraw();
    try {
      for await (const line of getLines(url, signal)) {
        if (line.progress) this.readBytes = readBefore + line.progress.read_bytes;
        this.#apply(line);
        this.#scheduleRedraw();
      }
      if (this.state === "reading") throw ApiError.from();
    } catch (thrown) {
      if (signal.aborted) return;
      this.error = ApiError.from(thrown).message;
      this.stop();
    }
  }

  /**
   * Closing the connection ends the command's work.
   * @param {"stopped" | "hidden"} state
   */
  stop(state = "stopped") {
    this.#request.abort();
    this.state = state;
    redraw();
  }

  showWaiting() {
    this.rows = [...this.#waiting.splice(0).reverse(), ...this.rows].slice(0, MAX_ROWS);
    this.waitingCount = 0;
  }

  /** @param {StreamLine} line */
  #apply({ start, record, progress, unavailable, available, unreadable, skipped, end, error }) {
    if (error) throw new ApiError(error);
    this.start ??= start;
    if (record && !this.#repeated.has(position(record))) this.#add(record);
    if (unavailable) this.unavailable.set(unavailable.partition, unavailable.error);
    if (available) this.unavailable.delete(available.partition);
    if (unreadable && this.unreadableCount++ < MAX_UNREADABLE) this.unreadable.push(unreadable);
    if (skipped) this.skipped += BigInt(skipped.offsets);
    if (progress) [this.progress, this.next] = [progress, progress.next];
    if (end) [this.state, this.next] = [end.reason, end.next];
  }

  /** @param {LogRecord} record */
  #add(record) {
    const list = this.live ? this.#waiting : this.rows;
    if (list.push(record) > MAX_ROWS) list.shift();
    if (this.live) this.waitingCount++;
    this.found++;
  }

  #scheduleRedraw() {
    if (!this.live) return redraw();
    if (this.#redrawScheduled) return;
    this.#redrawScheduled = true;
    setTimeout(() => {
      this.#redrawScheduled = false;
      redraw();
    }, LIVE_REDRAW_MS);
  }
}

/** @type {RecordStream | undefined} */
let current;
let used = false;

/**
 * The tab's stream, started anew if the query has changed.
 * @param {Query} query
 */
export function recordStream(query) {
  used = true;
  if (!current || JSON.stringify(current.query) !== JSON.stringify(query)) {
    closeStream();
    current = new RecordStream(query);
    current.read();
  }
  return current;
}

export function closeStream() {
  current?.stop();
  current = undefined;
}

/** Closes the stream if the last drawing did not ask for it. */
export function closeUnusedStream() {
  if (!used) closeStream();
  used = false;
}

document.addEventListener("visibilitychange", () => {
  if (document.hidden && current?.state === "reading") current.stop("hidden");
  if (!document.hidden && current?.state === "hidden") current.read();
});
