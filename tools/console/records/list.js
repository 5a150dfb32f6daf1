// The rows of a record stream.

import { badge, empty } from "../parts/controls.js";
import { count, size } from "../parts/numbers.js";
import { followRowLink } from "../parts/table.js";
import { remark, visible } from "../parts/text.js";
import { isToday, preciseTime } from "../parts/time.js";
import { hrefWith } from "../route.js";
import { element, html, isPointedAt, nothing, redraw, repeat } from "../view.js";
import { spacedHex, toHex } from "./bytes.js";
import { position } from "./stream.js";

/** More than a wide screen shows of a value. */
const PREVIEW_CHARACTERS = 240;
/** What is kept before a match that lies further in. */
const CONTEXT_CHARACTERS = 24;
/** A text is never refused, so a mistyped condition would find nothing without a word. */
const CONDITION_HINT = " Put json: before each condition to have its syntax checked.";

/**
 * @param {import("./stream.js").RecordStream} stream
 * @param {string[]} searched Texts to highlight.
 * @param {string} [open] The position of the open record.
 */
export function recordList(stream, searched, open) {
  if (stream.live && (!stream.rows.length || !(open || isInUse()))) stream.showWaiting();
  const { rows } = stream;
  const escaped = searched.map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  const pattern = escaped.length ? new RegExp(escaped.join("|"), "iu") : null;
  const dated = rows.some((it) => it.timestamp != null && !isToday(it.timestamp));
  const hint = searched.some((text) => /[=<>[]/.test(text)) ? CONDITION_HINT : "";
  const longOffsets = rows.some((it) => it.offset.length > 9);
  return html`
    <div class="list" aria-busy=${stream.state === "reading" && !stream.live} @pointerleave=${redraw}>
      <table aria-label="Records">
        <thead><tr>
          <th class="time ${dated ? "long" : ""}">Time</th>
          <th class="number partition">Partition</th>
          <th class="number offset ${longOffsets ? "long" : ""}">Offset</th>
          <th class="key">Key</th>
          <th>Value</th>
          <th class="number size">Size</th>
        </tr></thead>
        <tbody @click=${followRowLink}>${repeat(rows, position, (it) => row(it, pattern, dated, open))}</tbody>
      </table>
      ${rows.length || stream.error ? nothing : empty(whyEmpty(stream) + hint)}
    </div>`;
}

/** Whether new rows would move something that the user points at, has scrolled to or has focused. */
function isInUse() {
  return (
    isPointedAt(element(".list tbody")) || element(".list")?.scrollTop || element(".list a:focus-visible")
  );
}

/** @param {import("./stream.js").RecordStream} stream */
function whyEmpty({ state, live }) {
  if (state === "reading") return live ? "Waiting for records…" : "Reading…";
  return state === "end" ? "No records found." : "No records found so far.";
}

/**
 * @param {LogRecord} record
 * @param {RegExp | null} pattern
 * @param {boolean} dated
 * @param {string} [open]
 */
function row(record, pattern, dated, open) {
  const time = record.timestamp == null ? remark("no time") : preciseTime(record.timestamp, dated);
  return html`
    <tr aria-current=${position(record) === open}>
      <td class="time"><a href=${hrefWith({ open: position(record) })}>${time}</a></td>
      <td class="number partition">${record.partition}</td>
      <td class="number offset">${count(record.offset)}</td>
      <td class="key">${preview(record.key, record.key_hex, pattern) ?? remark("null")}</td>
      <td class="value">${outcome(record)}${preview(record.value, record.value_hex, pattern) ?? remark("null (tombstone)")}</td>
      <td class="number size">${record.value_bytes == null ? nothing : size(record.value_bytes)}</td>
    </tr>`;
}

/** Marks what read_committed consumers may not get. @param {LogRecord} record */
function outcome({ transaction }) {
  if (!transaction || transaction === "committed") return nothing;
  const label = transaction === "unknown" ? "outcome unknown" : transaction;
  return [badge(transaction === "aborted" ? "bad" : "warn", label), " "];
}

/**
 * @param {string | null} text
 * @param {string | undefined} hex
 * @param {RegExp | null} pattern
 */
function preview(text, hex, pattern) {
  const match = text ? pattern?.exec(text) : null;
  const head = text?.slice(0, PREVIEW_CHARACTERS) ?? "";
  if (!match && looksBinary(head)) hex = toHex(new TextEncoder().encode(head));
  if (hex) return [remark("hex "), spacedHex(hex.slice(0, PREVIEW_CHARACTERS))];
  if (!text) return text == null ? null : remark("empty");
  if (!match) return visible(head);
  const start = match.index > 2 * CONTEXT_CHARACTERS ? match.index - CONTEXT_CHARACTERS : 0;
  return [
    start ? remark("…") : nothing,
    visible(text.slice(start, match.index)),
    html`<mark>${visible(match[0])}</mark>`,
    visible(text.slice(match.index + match[0].length, start + PREVIEW_CHARACTERS)),
  ];
}

/** Binary data is often valid UTF-8, as every small big-endian integer is. @param {string} text */
const looksBinary = (text) => (text.match(/(?!\s)\p{Cc}/gu)?.length ?? 0) > text.length / 8;
