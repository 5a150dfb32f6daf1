// Requests to the command that serves this page.

import { queryString } from "./route.js";
import { token } from "./token.js";

export class ApiError extends Error {
  /**
   * @param {string} message
   * @param {number} [status] Missing if there was no response.
   */
  constructor(message, status) {
    super(message);
    this.status = status;
    this.isTransient = !status || status === 429 || status >= 500;
  }

  /** @param {unknown} [thrown] */
  static from(thrown) {
    if (thrown instanceof ApiError) return thrown;
    return new ApiError("the console does not respond; check that `corelog console` is still running");
  }
}

/**
 * Fills each `:name` of `path` from `query`, and appends the rest.
 * @param {string} path
 * @param {Query} query
 */
export function apiUrl(path, query) {
  const rest = { ...query };
  const filled = path.replace(/:(\w+)/g, (_, name) => {
    delete rest[name];
    return encodeURIComponent(String(query[name]));
  });
  return `api/${filled}${queryString(rest)}`;
}

/** @param {string} url @param {AbortSignal} [signal] */
export async function get(url, signal) {
  const response = await fetch(url, { signal, headers: { Authorization: `Bearer ${token()}` } });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({ error: response.statusText }));
  throw new ApiError(body.error, response.status);
}

/**
 * @param {string} url
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<StreamLine>}
 */
export async function* getLines(url, signal) {
  const reader = (await get(url, signal)).body?.pipeThrough(new TextDecoderStream()).getReader();
  let partial = "";
  while (reader) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (partial + value).split("\n");
    partial = lines.pop() ?? "";
    for (const line of lines) {
      signal.throwIfAborted();
      if (line) yield JSON.parse(line);
    }
  }
}

/**
 * A plain link would send no token.
 * @param {string} url
 * @param {string} fileName
 */
export async function download(url, fileName) {
  const href = URL.createObjectURL(await (await get(url)).blob());
  Object.assign(document.createElement("a"), { href, download: fileName }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}
