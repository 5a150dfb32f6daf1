// What was written to a topic? The controls, and the query that they make.

import { checkbox, choice, select } from "../parts/controls.js";
import { thisHour, timeInput } from "../parts/time.js";
import { amend, navigate, route } from "../route.js";
import { element, field, html, nothing, redraw } from "../view.js";
import { recordDetail } from "./detail.js";
import { recordList } from "./list.js";
import { statusLine, warnings } from "./status.js";
import { closeStream, recordStream } from "./stream.js";

const FILTER_HINT = "Search: text, key:customer-17, header:trace=4f, json:items[0].price>9";

/** @param {{topic: Topic}} description */
export function recordsTab({ topic }) {
  const {
    from = "newest",
    direction,
    partition,
    committed,
    all_partitions,
    filter = "",
    open,
  } = route().params;
  const filters = parseFilter(filter);
  const origin = from === "live" ? { follow: "true" } : { from, direction };
  const stream = recordStream({
    topic: topic.name,
    ...origin,
    partition,
    committed,
    all_partitions,
    ...filters,
  });
  const list = recordList(stream, filters.text, open);
  const partitions = Array.from({ length: topic.partitions }, (_, index) => [
    `${index}`,
    `Partition ${index}`,
  ]);
  return html`
    <div class="records ${open ? "open" : ""}">
      <div class="toolbar">
        ${originControls(from)}
        ${select("Partition", "partition", [["", "All partitions"], ...partitions])}
        ${filterInput(filter)}
      </div>
      <div class="status">${statusLine(stream, !!filter)}${checkbox("Committed only", "committed")}</div>
      <div class="warnings">${warnings(topic.name, stream)}</div>
      <div class="panes">${list}${open ? recordDetail(topic.name, open) : nothing}</div>
    </div>`;
}

/**
 * Splits `paid key:a json:b.c = 1` into the API's filters, all of which must match.
 * @param {string} typed
 */
function parseFilter(typed) {
  /** @type {Record<string, string[]>} */
  const filters = { text: [], key: [], header: [], json: [] };
  for (const term of typed.trim().split(/\s+(?=(?:text|key|header|json):)/)) {
    const [, kind = "text", value = term] = term.match(/^(text|key|header|json):\s*(.*)$/s) ?? [];
    if (term) filters[kind].push(value);
  }
  return filters;
}

/**
 * Reads anew, even if nothing has changed.
 * @param {Query} changes
 */
function restart(changes) {
  closeStream();
  navigate({ ...changes, open: null });
}

/** Otherwise the digits of a time or an offset would act as shortcuts. */
function selectOriginInput() {
  const input = element(".records .toolbar input:not([type=search])");
  if (!(input instanceof HTMLInputElement)) return;
  input.focus();
  input.select();
}

/** @param {string} from */
function originControls(from) {
  const origins = { Newest: "newest", Oldest: "oldest", Time: thisHour(), Offset: "0", Live: "live" };
  const named = Object.entries(origins).find(([, value]) => value === from)?.[0];
  const mode = named ?? (/^\d+$/.test(from) ? "Offset" : "Time");
  const options = Object.entries(origins).map(([label, value]) => ({
    label,
    chosen: label === mode,
    key: label === "Live" ? "l" : undefined,
    choose: () => {
      restart({ from: label === mode ? from : value, direction: null });
      addEventListener("draw", selectOriginInput, { once: true });
      redraw();
    },
  }));
  const direction = select("Direction", "direction", [
    ["", "Forward"],
    ["backward", "Backward"],
  ]);
  return html`
    ${choice("Where to start", options)}
    ${mode === "Time" ? [timeInput(from, (iso) => amend({ from: iso })), direction] : nothing}
    ${mode === "Offset" ? [offsetInput(from), direction] : nothing}`;
}

/**
 * A text input, because a number input rounds beyond 2^53.
 * @param {string} offset
 */
function offsetInput(offset) {
  const changed = (/** @type {Event} */ event) => {
    if (field(event).reportValidity()) restart({ from: field(event).value.replace(/\D/g, "") });
  };
  return html`<input aria-label="Start offset" inputmode="numeric" size="14" required pattern=" *[0-9][0-9, ]*"
    title="An offset, such as 12,400" .value=${offset} @change=${changed}>`;
}

/**
 * A search reads the topic, so it starts on Enter and not while typing.
 * @param {string} filter
 */
function filterInput(filter) {
  const apply = (/** @type {Event} */ event) =>
    restart({ filter: field(event).value.trim() || null, all_partitions: null });
  return html`<input type="search" aria-label="Search records" aria-keyshortcuts="/" spellcheck="false"
    placeholder=${FILTER_HINT} title="${FILTER_HINT}. Enter starts it; all terms must match." .value=${filter}
    @keydown=${(/** @type {KeyboardEvent} */ event) => event.key === "Enter" && apply(event)}
    @input=${(/** @type {Event} */ event) => filter && !field(event).value && apply(event)}>`;
}
