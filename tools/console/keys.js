// Keyboard shortcuts. A control declares its own with `aria-keyshortcuts`.

import { element, html } from "./view.js";

const SHORTCUTS = [
  ["1 – 7", "Go to a screen"],
  ["/", "Find or filter"],
  ["j", "Next row"],
  ["k", "Previous row"],
  ["Enter", "Open the row"],
  ["l", "Follow records live"],
  ["c", "Copy the open record's position"],
  ["u", "Switch between local time and UTC"],
  ["Esc", "Close the record, or stop reading"],
  ["?", "Show this list"],
];

export const shortcutList = html`
  <dialog aria-label="Keyboard shortcuts">
    <h2>Keyboard shortcuts</h2>
    <dl>${SHORTCUTS.map(([key, action]) => html`<dt><kbd>${key}</kbd></dt><dd>${action}</dd>`)}</dl>
    <button @click=${() => document.querySelector("dialog")?.close()}>Close</button>
  </dialog>`;

export const showShortcuts = () => document.querySelector("dialog")?.showModal();

/** @param {KeyboardEvent} event */
export function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || element("dialog[open]")) return;
  const input = element("input:focus:not([type=checkbox]), select:focus");
  if (input) {
    if (event.key !== "Escape") return;
    input.blur();
  } else if (event.key === "j" || event.key === "k") {
    moveFocus(event.key === "j" ? 1 : -1);
  } else {
    const control = [...document.querySelectorAll(`[aria-keyshortcuts="${CSS.escape(event.key)}"]`)].at(-1);
    if (!(control instanceof HTMLElement)) return;
    if (control instanceof HTMLInputElement) control.focus();
    else control.click();
  }
  event.preventDefault();
}

/** @param {number} step */
function moveFocus(step) {
  const rows = [...document.querySelectorAll("main :is(tbody tr, .finding):has(a)")];
  const current = element("main :is(tbody tr, .finding):focus-within") ?? element("tr[aria-current=true]");
  const link = rows[current ? rows.indexOf(current) + step : 0]?.querySelector("a");
  link?.focus();
  if (element("aside")) link?.click();
}
