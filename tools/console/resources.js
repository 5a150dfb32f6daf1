// The responses that the page shows. A screen asks for them while it is drawn, and is drawn again
// when they arrive. What a drawing did not ask for is cancelled and dropped.

import { ApiError, apiUrl, get } from "./api.js";
import { redraw } from "./view.js";

const TIMEOUT_MS = 30_000;
/** While only these parameters change, the previous response stays on screen. */
const PRESENTATION = { find: null, sort: null, internal: null, after: null, span: null };

/** @typedef {Resource<any> & {url: string, once: boolean, used: boolean, request?: AbortController}} Entry */
/** @type {Map<string, Entry>} */
const entries = new Map();

/**
 * The latest response. It is refreshed at the sampling interval; with `once`, only after an outage.
 * @template {keyof Responses} Path
 * @param {Path} path
 * @param {Query} query
 * @returns {Resource<Responses[Path]>}
 */
export function resource(path, query = {}, { once = false } = {}) {
  const key = apiUrl(path, { ...query, ...PRESENTATION });
  const url = apiUrl(path, query);
  const entry = entries.get(key) ?? { url: "", once, used: true };
  entries.set(key, entry);
  entry.used = true;
  if (entry.url !== url) {
    entry.url = url;
    load(entry);
  }
  return entry;
}

/** @param {Entry} entry */
async function load(entry) {
  entry.request?.abort();
  const { signal } = (entry.request = new AbortController());
  try {
    const response = await get(entry.url, AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]));
    entry.value = await response.json();
    entry.error = undefined;
  } catch (thrown) {
    if (signal.aborted) return;
    entry.error = ApiError.from(thrown);
    // Old figures are useful during an outage, but not after a deletion or a refusal.
    if (!entry.error.isTransient) entry.value = undefined;
  }
  entry.request = undefined;
  redraw();
}

export function refreshResources() {
  for (const entry of entries.values()) {
    if (!entry.request && (!entry.once || entry.error?.isTransient)) load(entry);
  }
}

/**
 * Drops the resource, so that the next drawing asks for it again.
 * @param {Resource<unknown>} outdated
 */
export function discard(outdated) {
  for (const [key, entry] of entries) {
    if (entry !== outdated) continue;
    entry.request?.abort();
    entries.delete(key);
  }
}

export function discardUnusedResources() {
  for (const entry of entries.values()) {
    if (!entry.used) discard(entry);
    entry.used = false;
  }
}
