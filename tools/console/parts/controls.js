// Small pieces that the screens share.

import { ApiError } from "../api.js";
import { amend, href, route } from "../route.js";
import { field, html, nothing } from "../view.js";
import { capitalized, joined, remark, sentence, visible } from "./text.js";

/** @typedef {"good" | "warn" | "bad" | "plain"} Tone */

/** @param {string} title @param {unknown[]} facts @param {unknown} [below] */
export function header(title, facts = [], below) {
  return html`<header><h1>${visible(title)}</h1><p>${joined(facts, " · ")}</p>${below}</header>`;
}

/**
 * The tabs of a topic or group. The first is the default.
 * @template View
 * @param {Record<string, View>} views
 */
export function tabs(views) {
  const { screen, params } = route();
  const names = Object.keys(views);
  const current = names.find((tab) => tab === params.tab) ?? names[0];
  const links = names.map(
    (tab) => html`
      <a href=${href(screen, { name: params.name, tab })} aria-current=${tab === current && "page"}>${capitalized(tab)}</a>`,
  );
  return { bar: html`<div class="tabs">${links}</div>`, view: views[current] };
}

/** @param {string} title @param {unknown} content @param {unknown} [beside] */
export const section = (title, content, beside) =>
  html`<section><div class="heading"><h2>${title}</h2>${beside}</div>${content}</section>`;

/** @param {Tone} tone @param {unknown} text */
export const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;

/** @param {Tone} tone @param {unknown} content */
export const callout = (tone, content) =>
  html`<div class="callout ${tone}" role=${tone === "bad" ? "alert" : nothing}>${content}</div>`;

/** @param {unknown} content */
export const empty = (content) => html`<div class="empty">${content}</div>`;

/** @param {[label: string, figure: unknown, note?: unknown][]} items */
export function tiles(items) {
  const shown = items.map(([label, figure, note]) => html`<li>${label}<b>${figure}</b>${note}</li>`);
  return html`<ul class="tiles">${shown}</ul>`;
}

/**
 * Draws a resource, its error, or that it is loading.
 * @template Value
 * @param {Resource<Value>} resource
 * @param {(value: Value) => unknown} view
 */
export function loaded({ value, error }, view) {
  if (!value && !error) return html`<div class="empty" aria-busy="true">Loading…</div>`;
  // Above old figures, the frame already says that the console does not respond.
  const failure = error && (error.status || !value) ? callout("bad", sentence(error.message)) : nothing;
  return html`${failure}${value && view(value)}`;
}

/**
 * @param {string} name
 * @param {{label: string, chosen: boolean, choose: () => void, key?: string}[]} options
 */
export function choice(name, options) {
  const buttons = options.map(
    ({ label, chosen, choose, key }) => html`
      <button aria-pressed=${chosen} aria-keyshortcuts=${key ?? nothing} @click=${choose}>${label}</button>`,
  );
  return html`<div class="choice" role="group" aria-label=${name}>${buttons}</div>`;
}

/**
 * Sets the parameter `param`.
 * @param {string} name
 * @param {string} param
 * @param {string[][]} options Values and labels.
 */
export function select(name, param, options) {
  const current = route().params[param] ?? "";
  const changed = (/** @type {Event} */ event) => amend({ [param]: field(event).value || null, after: null });
  return html`
    <select aria-label=${name} @change=${changed}>
      ${options.map(([value, label]) => html`<option value=${value} .selected=${value === current}>${label}</option>`)}
    </select>`;
}

/**
 * Sets the parameter `param` to "true".
 * @param {string} label
 * @param {string} param
 */
export function checkbox(label, param) {
  const checked = !!route().params[param];
  const toggle = () => amend({ [param]: checked ? null : "true", after: null });
  return html`<label><input type="checkbox" .checked=${checked} @change=${toggle}>${label}</label>`;
}

/**
 * Sets the parameter `find`.
 * @param {string} label
 */
export function findInput(label) {
  const changed = (/** @type {Event} */ event) => amend({ find: field(event).value || null, after: null });
  return html`<input type="search" aria-label=${label} placeholder=${label} aria-keyshortcuts="/"
    spellcheck="false" .value=${route().params.find ?? ""} @input=${changed}>`;
}

/**
 * A button that shows how its action went.
 * @param {string} label
 * @param {string} done
 * @param {() => Promise<void>} action
 * @param {string} [key]
 */
export function actionButton(label, done, action, key) {
  const clicked = async (/** @type {Event} */ event) => {
    const { dataset } = /** @type {HTMLElement} */ (event.currentTarget);
    if (dataset.outcome) return;
    delete dataset.failure;
    dataset.outcome = "…";
    try {
      await action();
      dataset.outcome = done;
      setTimeout(() => delete dataset.outcome, 1000);
    } catch (thrown) {
      delete dataset.outcome;
      dataset.failure = (thrown instanceof DOMException ? thrown : ApiError.from(thrown)).message;
    }
  };
  return html`<button aria-keyshortcuts=${key ?? nothing} @click=${clicked}>${label}</button>`;
}

/** @param {string} label @param {() => string} text @param {string} [key] */
export const copyButton = (label, text, key) =>
  actionButton(label, "Copied", () => navigator.clipboard.writeText(text()), key);

/**
 * A command to copy: the console itself changes nothing.
 * @param {string | null} line
 */
export const command = (line) =>
  line == null
    ? remark("No command is shown: the name cannot be quoted safely for a shell.")
    : html`<div class="command"><code>${visible(line)}</code>${copyButton("Copy", () => line)}</div>`;
