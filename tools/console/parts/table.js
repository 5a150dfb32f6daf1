// Tables. The command sorts and pages their rows.

import { amend, hrefWith, route } from "../route.js";
import { element, html, isPointedAt, nothing, repeat } from "../view.js";
import { count } from "./numbers.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => unknown} cell
 * @property {"number" | "wide"} [kind]
 * @property {string} [sort] The value of the parameter `sort` that orders by this column.
 */

/**
 * @template Row
 * @param {{label: string, rows: Row[], key: (row: Row) => unknown, sort?: string, current?: Row}} list
 * @param {Column<Row>[]} columns
 */
export function table({ label, rows, key, sort, current }, columns) {
  const line = (/** @type {Row} */ row) => html`
    <tr data-key=${key(row)} aria-current=${row === current}>${columns.map((it) => cell(it, row))}</tr>`;
  return html`
    <div class="table">
      <table aria-label=${label}>
        <thead><tr>${columns.map((column) => heading(column, sort))}</tr></thead>
        <tbody @click=${followRowLink}>${repeat(steadyOrder(label, rows, key), key, line)}</tbody>
      </table>
    </div>`;
}

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {Row} row
 */
const cell = (column, row) =>
  html`<td class=${column.kind ?? nothing} data-title=${column.title}>${column.cell(row)}</td>`;

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {string} [sortedBy]
 */
function heading({ title, kind, sort }, sortedBy) {
  if (!sort || !sortedBy) return html`<th class=${kind ?? nothing}>${title}</th>`;
  const direction = kind === "number" ? "descending" : "ascending";
  return html`
    <th class=${kind ?? nothing} aria-sort=${sort === sortedBy ? direction : "none"}>
      <button @click=${() => amend({ sort, after: null })}>${title}</button>
    </th>`;
}

/**
 * Rows keep their order while the pointer or the focus is on them.
 * @template Row
 * @param {string} label
 * @param {Row[]} rows
 * @param {(row: Row) => unknown} key
 */
function steadyOrder(label, rows, key) {
  const body = element(`table[aria-label="${label}"] tbody`);
  if (!body || !(isPointedAt(body) || body.matches(":focus-within"))) return rows;
  const shown = new Map([...body.children].map((row, index) => [row.getAttribute("data-key"), index]));
  const position = (/** @type {Row} */ row) => shown.get(String(key(row))) ?? shown.size;
  return rows.toSorted((a, b) => position(a) - position(b));
}

/**
 * A click on a row follows the link in its first cell, unless it selected text.
 * @param {Event} event
 */
export function followRowLink({ target }) {
  if (!(target instanceof Element) || target.closest("a, button") || getSelection()?.toString()) return;
  const link = target.closest("tr")?.cells[0].querySelector("a");
  link?.focus();
  link?.click();
}

/** @param {Page<unknown>} page */
export function pager({ rows, matching, next }, parameter = "after") {
  const after = route().params[parameter];
  if (!next && !after) return nothing;
  return html`
    <div class="pager">
      ${count(rows.length)} of ${count(matching)}
      ${after ? html`<a href=${hrefWith({ [parameter]: null })}>First page</a>` : nothing}
      ${next ? html`<a href=${hrefWith({ [parameter]: next })}>Next page</a>` : nothing}
    </div>`;
}
