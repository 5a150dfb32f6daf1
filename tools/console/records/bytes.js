// The ways to show a key or a value.

import { visible } from "../parts/text.js";
import { html } from "../view.js";

/** Laying out more than this would stall the page. */
const MAX_SHOWN_BYTES = 64_000;
const MAX_COLOURED_TOKENS = 5000;
/** Indentation grows with the square of the depth. */
const MAX_INDENT = 16;
const HEX_ROW_BYTES = 8;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|[-+.\w]+|\{\s*\}|\[\s*\]|[{}[\],:]/g;

/** @param {string} hex */
export const spacedHex = (hex) => hex.replace(/..(?!$)/g, "$& ");

/**
 * The formats that suit these bytes, the best first, and how many bytes they show.
 * @param {string | null} text
 * @param {string | undefined} hex Set instead of `text` if the bytes are not UTF-8.
 */
export function decode(text, hex) {
  const all =
    text == null
      ? Uint8Array.from(hex?.match(/../g) ?? [], (pair) => parseInt(pair, 16))
      : new TextEncoder().encode(text);
  const bytes = all.subarray(0, MAX_SHOWN_BYTES);
  const shown = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes, {
    stream: bytes.length < all.length,
  });
  /** @type {Map<string, () => unknown>} */
  const formats = new Map();
  if (text == null) formats.set("Hex", () => hexDump(bytes));
  else if (isJsonContainer(shown)) formats.set("JSON", () => indentJson(shown));
  formats.set("Text", () => visible(shown));
  formats.set("Hex", () => hexDump(bytes));
  formats.set("Base64", () => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join("")));
  if ([1, 2, 4, 8].includes(bytes.length)) formats.set("Number", () => bigEndianNumbers(bytes));
  return { formats, shownBytes: bytes.length };
}

/** @param {string} text */
function isJsonContainer(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

/**
 * Works on tokens: parsing and printing would round numbers and drop repeated names.
 * @param {string} json
 */
function indentJson(json) {
  const tokens = json.match(JSON_TOKEN) ?? [];
  const coloured = tokens.length <= MAX_COLOURED_TOKENS;
  const newLine = (/** @type {number} */ depth) => "\n" + "  ".repeat(Math.min(depth, MAX_INDENT));
  let depth = 0;
  const pieces = tokens.map((token, index) => {
    if (token === "{" || token === "[") return token + newLine(++depth);
    if (token === "}" || token === "]") return newLine(--depth) + token;
    if (token === ",") return token + newLine(depth);
    if (token === ":") return ": ";
    if (!coloured) return token;
    if (tokens[index + 1] === ":") return visible(token);
    return html`<span class=${token.startsWith('"') ? "string" : "literal"}>${visible(token)}</span>`;
  });
  return coloured ? pieces : visible(pieces.join(""));
}

/** @param {Uint8Array} bytes */
export const toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let start = 0; start < bytes.length; start += HEX_ROW_BYTES) {
    const row = bytes.subarray(start, start + HEX_ROW_BYTES);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    lines.push(
      `${start.toString(16).padStart(4, "0")}  ${spacedHex(toHex(row)).padEnd(3 * HEX_ROW_BYTES)} ${ascii}`,
    );
  }
  return lines.join("\n");
}

/**
 * As Kafka's serializers write numbers.
 * @param {Uint8Array} bytes
 */
function bigEndianNumbers(bytes) {
  const bits = 8 * bytes.length;
  const unsigned = BigInt(`0x${toHex(bytes)}`);
  const view = new DataView(bytes.buffer);
  const lines = [`int${bits}    ${BigInt.asIntN(bits, unsigned)}`, `uint${bits}   ${unsigned}`];
  if (bits >= 32) lines.push(`float${bits}  ${bits === 32 ? view.getFloat32(0) : view.getFloat64(0)}`);
  return lines.join("\n");
}
