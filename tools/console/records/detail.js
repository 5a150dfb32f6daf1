// The open record.

import { apiUrl, download, get } from "../api.js";
import { actionButton, callout, choice, copyButton, loaded, section } from "../parts/controls.js";
import { count, plural, size } from "../parts/numbers.js";
import { groupLink, quiet, remark, visible } from "../parts/text.js";
import { fullTime } from "../parts/time.js";
import { resource } from "../resources.js";
import { amend, href } from "../route.js";
import { element, html, nothing, redraw } from "../view.js";
import { decode, spacedHex } from "./bytes.js";

/** @typedef {{topic: string, partition: number | string, offset: Int64}} Position */

const MAX_HEADERS = 200;
/** Of all headers together. It is below the limit of the API, so every truncation is marked. */
const MAX_HEADER_CHARACTERS = 32_000;

const OUTCOMES = {
  aborted: "Its transaction was aborted: read_committed consumers never get this record.",
  pending: "Its transaction, or an earlier one, was still open: this record may turn out to be aborted.",
  unknown: "The leader did not say whether its transaction was committed. Reload to ask again.",
};

/** Kept from record to record, since those of a topic are usually alike. */
const chosenFormat = { key: "", value: "" };

/** @param {string} topic @param {string} open As in `3@1200`. */
export function recordDetail(topic, open) {
  const [partition, offset] = open.split("@");
  const at = { topic, partition, offset };
  const found = resource("topics/:topic/:partition/:offset", at, { once: true });
  const link = new URL(href("topics", { name: topic, partition, from: offset, open }), location.href);
  const content = loaded(found, ({ record, batch }) => [
    record.transaction && record.transaction !== "committed"
      ? callout("warn", OUTCOMES[record.transaction])
      : nothing,
    bytesSection("Value", "value", record),
    bytesSection("Key", "key", record),
    record.header_count ? section("Headers", headers(record)) : nothing,
    section("Groups", readers(record)),
    section("Details", details(record, batch)),
  ]);
  return html`
    <aside aria-label="Record">
      <div class="heading">
        <h2>${topic}/${open}</h2>
        <button aria-keyshortcuts="Escape" @click=${close}>Close</button>
      </div>
      <div class="actions">
        ${found.value?.record.value ? actionButton("Copy value", "Copied", () => copyValue(at)) : nothing}
        ${copyButton("Copy position", () => `${topic}/${open}`, "c")}
        ${copyButton("Copy link", () => link.href)}
        ${found.error?.status === 422 ? downloadButton("Download the batch", at, "batch") : nothing}
      </div>
      ${content}
    </aside>`;
}

function close() {
  const row = element(".list [aria-current=true] a");
  addEventListener("hashchange", () => row?.focus(), { once: true });
  amend({ open: null });
}

/** @param {Position} at @param {"key" | "value" | "batch"} part */
const bytesUrl = ({ topic, partition, offset }, part) =>
  apiUrl("topics/:topic/:partition/:offset/:part", { topic, partition, offset, part });

/**
 * Fetches the value, since the one shown may be truncated.
 * @param {Position} at
 */
async function copyValue(at) {
  const bytes = get(bytesUrl(at, "value")).then((response) => response.blob());
  const text = bytes.then((blob) => new Blob([blob], { type: "text/plain" }));
  await navigator.clipboard.write([new ClipboardItem({ "text/plain": text })]);
}

/** @param {string} label @param {Position} at @param {"key" | "value" | "batch"} part */
export function downloadButton(label, at, part) {
  return actionButton(label, "Saved", () =>
    download(bytesUrl(at, part), `${at.topic}-${at.partition}-${at.offset}.${part}`),
  );
}

/** @param {string} title @param {"key" | "value"} part @param {LogRecord} record */
function bytesSection(title, part, record) {
  const length = record[`${part}_bytes`];
  if (length === 0) return section(title, remark("empty"));
  if (length == null)
    return section(
      title,
      remark(part === "key" ? "null" : "null: a tombstone, which deletes the key in a compacted topic"),
    );
  const { formats, shownBytes } = decode(record[part], record[`${part}_hex`]);
  const names = [...formats.keys()];
  const format = formats.has(chosenFormat[part]) ? chosenFormat[part] : names[0];
  const options = names.map((label) => ({
    label,
    chosen: label === format,
    choose() {
      chosenFormat[part] = label;
      redraw();
    },
  }));
  const content = html`
    ${shownBytes < length ? remark(`The first ${size(shownBytes)} are shown. The download has all.`) : nothing}
    <pre class=${part}>${formats.get(format)?.()}</pre>`;
  return section(`${title} · ${size(length)}`, content, [
    choice(`${title} format`, options),
    downloadButton("Download", record, part),
  ]);
}

/** @param {unknown[][]} pairs @param {number} total How many there are, shown or not. */
function definitions(pairs, total = pairs.length) {
  return html`<dl>${pairs.map(([term, value]) => html`<dt>${term}</dt><dd>${value}</dd>`)}</dl>
    ${total > pairs.length ? remark(`${count(total - pairs.length)} more`) : nothing}`;
}

/** @param {LogRecord} record */
function headers(record) {
  let left = MAX_HEADER_CHARACTERS;
  const take = (/** @type {string} */ text) => {
    const shown = text.slice(0, left);
    left -= shown.length;
    return [visible(shown), shown === text ? nothing : remark(" … truncated")];
  };
  const pairs = [];
  for (const { key, value, value_hex } of record.headers.slice(0, MAX_HEADERS)) {
    if (!left) break;
    if (value_hex) pairs.push([take(key), [remark("hex "), take(spacedHex(value_hex))]]);
    else pairs.push([take(key), value ? take(value) : remark(value == null ? "null" : "empty")]);
  }
  return definitions(pairs, record.header_count);
}

/**
 * Who has read the record, judging by committed offsets.
 * @param {LogRecord} record
 */
function readers({ topic, partition, offset }) {
  return loaded(resource("topics/:topic/readers", { topic, partition }), ({ rows, total }) => {
    const pairs = rows.map(({ group, committed }) => {
      const distance = BigInt(offset) - BigInt(committed);
      if (distance < 0n) return [groupLink(group), "has read it"];
      return [groupLink(group), distance ? `is ${plural(distance, "offset")} before it` : "reads it next"];
    });
    return total ? definitions(pairs, total) : quiet("None has committed an offset for this partition.");
  });
}

/** @param {LogRecord} record @param {Batch} batch */
function details(record, batch) {
  return definitions([
    [batch.timestamp_type, fullTime(record.timestamp)],
    ["Batch", `offsets ${count(batch.base_offset)} to ${count(batch.last_offset)}, ${size(batch.bytes)}`],
    ["Compression", batch.compression],
    ["Producer id", `${batch.producer_id ?? "none"}${batch.transactional ? ", transactional" : ""}`],
  ]);
}
