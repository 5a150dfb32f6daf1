// Figures as text. An unknown figure is never shown as zero.

export const UNKNOWN = "unknown";

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const abbreviated = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {(value: number) => string} format @returns {(value?: Figure) => string} */
export const ifKnown = (format) => (value) => (value == null ? UNKNOWN : format(value));

/**
 * Exact beyond 2^53.
 * @param {Int64 | bigint | Figure} [value]
 */
export function count(value) {
  return value == null ? UNKNOWN : whole.format(typeof value === "string" ? BigInt(value) : value);
}

/** @param {Int64 | bigint | Figure} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;

const decimal = (/** @type {number} */ value) =>
  value < 10 ? String(Number(value.toFixed(value < 1 ? 2 : 1))) : whole.format(value);

export const compact = ifKnown((value) => (value < 100_000 ? decimal(value) : abbreviated.format(value)));
export const rate = ifKnown((value) => `${compact(value)}/s`);
export const percent = ifKnown((share) => `${Number((share * 100).toFixed(share < 0.1 ? 1 : 0))}%`);
export const millis = ifKnown((value) => `${decimal(value)} ms`);
export const throughput = ifKnown((bytes) => `${size(bytes)}/s`);

export const size = ifKnown((bytes) => {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  for (; bytes >= 999.5 && unit < units.length - 1; unit++) bytes /= 1000;
  return `${threeDigits.format(bytes)} ${units[unit]}`;
});
