// How far a stream has come, and what it left out.

import { badge, callout } from "../parts/controls.js";
import { count, percent, plural, size } from "../parts/numbers.js";
import { joined, sentence, visible } from "../parts/text.js";
import { time } from "../parts/time.js";
import { amend } from "../route.js";
import { element, html, nothing } from "../view.js";
import { downloadButton } from "./detail.js";
import { MAX_ROWS } from "./stream.js";

/** @import { RecordStream } from "./stream.js" */

const isBackward = (/** @type {RecordStream} */ stream) => stream.start?.direction === "backward";

const isComplete = (/** @type {RecordStream} */ stream) => stream.state === "end" && !stream.unavailable.size;

/** @param {RecordStream} stream @param {boolean} searching */
export function statusLine(stream, searching) {
  const facts = (stream.live ? liveFacts : searching ? searchFacts : pageFacts)(stream);
  if (!stream.live && stream.found > MAX_ROWS) facts.push(`the ${MAX_ROWS} read last are shown`);
  if (stream.query.committed) facts.push("nothing past an open transaction is read");
  return html`${controlButton(stream, searching)}<span>${joined(facts, " · ")}</span>`;
}

/** @param {RecordStream} stream @returns {unknown[]} */
function liveFacts({ state, found, waitingCount, skipped }) {
  return [
    state === "reading" ? badge("good", "Live") : badge("plain", "Stopped"),
    plural(found, "record"),
    skipped && `${count(skipped)} skipped to keep up`,
    waitingCount && html`<b>${count(waitingCount)} new, held back while you use the list</b>`,
  ];
}

/** @param {RecordStream} stream @returns {unknown[]} */
function searchFacts(stream) {
  const { state, start, progress, found, readBytes } = stream;
  const left = progress ? Number(progress.left_offsets) / (Number(start?.total_offsets) || 1) : 1;
  const done = isComplete(stream) ? 1 : Math.min(0.99, Math.max(0, 1 - left));
  return [
    html`<progress aria-label="Searched" .value=${done}></progress>${count(found)} found`,
    `searched ${percent(done)}, ${size(readBytes)}`,
    progress?.timestamp != null && `${isBackward(stream) ? "back" : "up"} to ${time(progress.timestamp)}`,
    state === "stopped" && "stopped",
    stream.unavailable.size && `without ${plural(stream.unavailable.size, "partition")}`,
  ];
}

/** @param {RecordStream} stream @returns {unknown[]} */
function pageFacts(stream) {
  const end = stream.query.committed ? "last stable offset" : "end of the log";
  const [order, edge] = isBackward(stream) ? ["newest", "start of the log"] : ["oldest", end];
  return [
    stream.start && `${plural(stream.found, "record")}, ${order} first`,
    stream.state === "reading" && stream.readBytes && `${size(stream.readBytes)} read`,
    isComplete(stream) && `reached the ${edge}`,
  ];
}

/**
 * One element for stopping and resuming, so that it keeps the focus.
 * @param {RecordStream} stream
 * @param {boolean} searching
 */
function controlButton(stream, searching) {
  if (stream.state === "end" && !stream.next) return nothing;
  const reading = stream.state === "reading";
  let label = isBackward(stream) ? "Older" : "Newer";
  if (searching || stream.state === "stopped") label = stream.error ? "Try again" : "Continue";
  return html`<button aria-keyshortcuts=${reading ? "Escape" : nothing}
    @click=${() => (reading ? stream.stop() : readMore(stream))}>${reading ? "Stop" : label}</button>`;
}

/**
 * Resumes, and scrolls to where a further full page begins.
 * @param {RecordStream} stream
 */
async function readMore(stream) {
  const last = stream.state === "limit" ? element(".list tbody tr:last-child") : null;
  await stream.read();
  requestAnimationFrame(() => last?.scrollIntoView());
}

/** @param {string} topic @param {RecordStream} stream */
export function warnings(topic, { error, start, unavailable, unreadable, unreadableCount }) {
  const more = unreadableCount - unreadable.length;
  const missing = [...unavailable].map(
    ([partition, cause]) => html`<b>Partition ${partition} is left out.</b> ${sentence(cause)}`,
  );
  const batches = unreadable.map(
    ({ partition, offset, bytes, error }) => html`
      <b>The batch at offset ${count(offset)} of partition ${partition} is left out.</b>
      ${sentence(error)} ${downloadButton(`Download the batch (${size(bytes)})`, { topic, partition, offset }, "batch")}`,
  );
  return [
    error && callout("bad", sentence(error)),
    start?.narrowed && callout("plain", narrowing(start)),
    start?.warnings.map((it) => callout("warn", visible(it))),
    [...missing, ...batches].map((it) => callout("warn", it)),
    more ? callout("warn", `More batches that are left out: ${count(more)}.`) : nothing,
  ];
}

/** @param {NonNullable<StreamLine["start"]>} start */
function narrowing({ narrowed, partitions, partition_count }) {
  if (narrowed === "recent") {
    return `Only the ${partitions.length} most recently written of ${count(partition_count)} partitions are read. Choose any other above.`;
  }
  return html`Only partition ${partitions.join(", ")} is searched, where Kafka's Java client puts this key. Others may hash differently.
    <button @click=${() => amend({ all_partitions: "true" })}>Search all partitions</button>`;
}
