// Every time on the page, typed ones too, is local or UTC by one switch. Links always carry UTC.

import { field, html, redraw } from "../view.js";
import { ifKnown } from "./numbers.js";

let utc = localStorage.getItem("zone") === "utc";

export const isUtc = () => utc;

/** @param {boolean} value */
export function setUtc(value) {
  utc = value;
  localStorage.setItem("zone", utc ? "utc" : "local");
  redraw();
}

/**
 * The date and the time of day in the chosen zone; empty if `ms` is beyond a `Date`.
 * @param {number} ms
 */
export function dateAndClock(ms) {
  const shifted = new Date(ms - (utc ? 0 : new Date(ms).getTimezoneOffset() * 60_000));
  return Number.isNaN(shifted.getTime()) ? [] : shifted.toISOString().slice(0, -1).split("T");
}

/** @param {number} ms */
export const isToday = (ms) => dateAndClock(ms)[0] === dateAndClock(Date.now())[0];

/**
 * With milliseconds, and with the date unless it is today.
 * @param {number} ms
 */
export function preciseTime(ms, withDate = !isToday(ms)) {
  const [date, clock] = dateAndClock(ms);
  if (!date) return `${ms.toExponential(3)} ms`;
  return withDate ? `${date} ${clock}` : clock;
}

export const time = ifKnown((ms) => preciseTime(ms).replace(/\.\d+$/, ""));
export const fullTime = ifKnown((ms) => `${preciseTime(ms, true)} ${utc ? "UTC" : "local time"}`);

export const duration = ifKnown((ms) => {
  const seconds = Math.max(0, ms / 1000);
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
});

/** The start of the current hour, which a time input opens with. */
export const thisHour = () => new Date(new Date().setMinutes(0, 0, 0)).toISOString();

/**
 * Reads a date, a time of today, or both, with or without a zone. NaN otherwise.
 * @param {string} typed
 */
function parseTime(typed) {
  const match = typed.trim().match(/^(?=\d)(\d{4}-\d\d-\d\d)?[ T]?(?:(\d\d?)(:[\d:.]+)(Z|[+-]\d\d:\d\d)?)?$/);
  if (!match) return NaN;
  const [, date = dateAndClock(Date.now())[0], hour = "0", rest = ":00", zone = utc ? "Z" : ""] = match;
  // `Date` takes 30 February for a day in March.
  if (!new Date(date).toJSON()?.startsWith(date)) return NaN;
  return Date.parse(`${date}T${hour.padStart(2, "0")}${rest}${zone}`);
}

/**
 * A text input, so that a time from a log can be pasted.
 * @param {string} iso
 * @param {(iso: string) => void} onChange
 */
export function timeInput(iso, onChange) {
  const shown = dateAndClock(Date.parse(iso)).join(" ").replace(".000", "");
  const hint = "Type a time such as 14:00, 2026-12-01 14:00:30 or 2026-12-01T14:00Z.";
  const changed = (/** @type {Event} */ event) => {
    const ms = parseTime(field(event).value);
    field(event).setCustomValidity(Number.isNaN(ms) ? hint : "");
    if (field(event).reportValidity()) onChange(new Date(ms).toISOString());
  };
  return html`<input aria-label="Date and time" title=${hint} size="18" .value=${shown} @change=${changed}>`;
}
