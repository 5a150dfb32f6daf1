// Templates, and when they are drawn. The whole page is one function of the address and the responses.

export { html, nothing, render } from "./vendor/lit-html/lit-html.js";
export { repeat } from "./vendor/lit-html/directives/repeat.js";

let scheduled = false;

/** Asks `app.js` to draw the page before the next frame. A hidden tab has no frames. */
export function redraw() {
  if (scheduled) return;
  scheduled = true;
  requestAnimationFrame(() => {
    scheduled = false;
    dispatchEvent(new Event("draw"));
  });
}

/** @param {string} selector @returns {HTMLElement | null} */
export const element = (selector) => document.querySelector(selector);

/**
 * Touch screens never count: their `:hover` outlasts the touch.
 * @param {Element | null} target
 */
export const isPointedAt = (target) =>
  !!target?.matches(":hover") && !matchMedia("(pointer: coarse)").matches;

/**
 * The input or select that an event came from.
 * @param {Event} event
 */
export const field = (event) => /** @type {HTMLInputElement} */ (event.target);
