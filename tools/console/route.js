// The address, `#/screen?name=value`, holds everything that a link should reproduce.

/**
 * Leaves out null values, and repeats a name for each item of a list.
 * @param {Query} query
 */
export function queryString(query) {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    [value ?? []].flat().map((item) => [name, String(item)]),
  );
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/** @returns {{screen: string, params: Record<string, string | undefined>}} */
export function route() {
  const [, screen = "overview", query] = location.hash.match(/^#\/([^?]+)(.*)/) ?? [];
  return { screen, params: Object.fromEntries(new URLSearchParams(query)) };
}

/** @param {string} screen @param {Query} query */
export const href = (screen, query = {}) => `#/${screen}${queryString(query)}`;

/**
 * The current address with some parameters changed.
 * @param {Query} changes
 */
export const hrefWith = (changes) => href(route().screen, { ...route().params, ...changes });

/**
 * Changes parameters; the Back button undoes it.
 * @param {Query} changes
 */
export const navigate = (changes) => location.assign(hrefWith(changes));

/**
 * Changes parameters without adding to the browser's history.
 * @param {Query} changes
 */
export const amend = (changes) => location.replace(hrefWith(changes));
