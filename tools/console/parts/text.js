// Text that others wrote, and links that are named by it.

import { href } from "../route.js";
import { html } from "../view.js";

/** Control characters other than tab and line feed, zero-width spaces, and changes of direction. */
const INVISIBLE = /((?![\t\n])[\p{Cc}\p{Bidi_Control}\u200b\ufeff])/gu;
/** Bounds the elements that one text makes. Further characters become plain escapes. */
const MAX_MARKS = 200;

/**
 * Shows each invisible character as its code, so that it hides or reorders nothing.
 * @param {string} text
 */
export function visible(text) {
  const pieces = text.split(INVISIBLE, 2 * MAX_MARKS);
  if (pieces.length === 1) return text;
  const marked = pieces.map((piece, index) => {
    if (index % 2 === 0) return piece;
    const code = piece.charCodeAt(0).toString(16).padStart(2, "0");
    return html`<span class="control" data-code=${code}><span hidden>${piece}</span></span>`;
  });
  const escape = (/** @type {string} */ it) => `\\u{${it.charCodeAt(0).toString(16)}}`;
  return [...marked, text.slice(pieces.join("").length).replace(INVISIBLE, escape)];
}

/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/**
 * A message of the command as a sentence.
 * @param {string} text
 */
export const sentence = (text) => visible(capitalized(text).replace(/\.?$/, "."));

/**
 * As `sentence`, with backticks marking code. Only for text that quotes no names.
 * @param {string} text
 */
export function prose(text) {
  const pieces = capitalized(text).replace(/\.?$/, ".").split("`");
  return pieces.map((piece, index) => (index % 2 ? html`<code>${piece}</code>` : piece));
}

/** @param {unknown} content */
export const quiet = (content) => html`<span class="quiet">${content}</span>`;

/**
 * Says what stands where data would, in a style that data never has.
 * @param {string} text
 */
export const remark = (text) => html`<i class="remark">${text}</i>`;

/**
 * Joins templates, leaving out the falsy ones.
 * @param {unknown[]} items
 */
export const joined = (items, separator = ", ") =>
  items.filter(Boolean).map((item, index) => (index ? [separator, item] : item));

/** @param {string} name */
export const topicLink = (name) => html`<a href=${href("topics", { name })}>${name}</a>`;

/** @param {string} name */
export const groupLink = (name) =>
  html`<a href=${href("groups", { name })}>${name ? visible(name) : remark("empty name")}</a>`;

/** @param {TopicPartition} it */
export const partitionName = (it) => `${it.topic}/${it.partition}`;

/**
 * Links to a partition's records.
 * @param {TopicPartition} it
 * @param {Int64 | null} [from]
 */
export function partitionLink(it, from, label = partitionName(it)) {
  return html`<a href=${href("topics", { name: it.topic, partition: it.partition, from })}>${label}</a>`;
}
