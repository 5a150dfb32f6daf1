// The frame around the screens, and the events that draw it.

import { onKey, shortcutList, showShortcuts } from "./keys.js";
import { callout, choice, empty, header } from "./parts/controls.js";
import { sentence } from "./parts/text.js";
import { isUtc, setUtc, time } from "./parts/time.js";
import { closeUnusedStream } from "./records/stream.js";
import { discardUnusedResources, refreshResources, resource } from "./resources.js";
import { href, route } from "./route.js";
import { brokersScreen } from "./screens/brokers.js";
import { coresScreen } from "./screens/cores.js";
import { groupScreen } from "./screens/group.js";
import { groupsScreen } from "./screens/groups.js";
import { health, overviewScreen } from "./screens/overview.js";
import { topicScreen } from "./screens/topic.js";
import { topicsScreen } from "./screens/topics.js";
import { trafficScreen } from "./screens/traffic.js";
import { transactionsScreen } from "./screens/transactions.js";
import { acceptToken, takeTokenFromAddress, token } from "./token.js";
import { field, html, nothing, redraw, render, repeat } from "./view.js";

const MAX_REFRESH_MS = 5000;

const SCREENS = [
  { name: "overview", title: "Overview", view: overviewScreen },
  { name: "brokers", title: "Brokers", view: brokersScreen },
  { name: "topics", title: "Topics", view: topicsScreen, detail: topicScreen },
  { name: "groups", title: "Groups", view: groupsScreen, detail: groupScreen },
  { name: "transactions", title: "Transactions", view: transactionsScreen },
  { name: "cores", title: "Cores", view: coresScreen },
  { name: "traffic", title: "Traffic", view: trafficScreen },
];

/** @type {Resource<Overview>} */
let overview = {};

function page() {
  overview = token() ? resource("overview") : {};
  if (!token() || overview.error?.status === 401) return tokenPrompt;

  const { screen: name, params } = route();
  const screen = SCREENS.find((it) => it.name === name);
  document.title = `${params.name ?? screen?.title ?? "Not found"} – Corelog`;
  const content = params.name != null && screen?.detail ? screen.detail(params.name) : screen?.view();
  // A new key makes new elements, so that no scroll position or typed text carries over.
  const main = repeat(
    [href(name, { name: params.name, tab: params.tab })],
    (key) => key,
    () =>
      html`<main>${staleWarning()}${content ?? [header("Not found"), empty("There is no such screen.")]}</main>`,
  );
  return html`${navigation(name)}${main}${shortcutList}`;
}

/** @param {string} current */
function navigation(current) {
  const links = SCREENS.map(
    ({ name, title }, index) => html`
      <a href=${href(name)} aria-current=${name === current && "page"} aria-keyshortcuts=${index + 1}>${title}</a>`,
  );
  const zones = [false, true].map((utc) => ({
    label: utc ? "UTC" : "Local time",
    chosen: utc === isUtc(),
    key: utc === isUtc() ? undefined : "u",
    choose: () => setUtc(utc),
  }));
  return html`
    <nav aria-label="Console">
      <b><img src="icon.svg" alt="" width="22" height="22">Corelog</b>
      <div class="screens">${links}</div>
      <a class="health" href=${href("overview")}>${health(overview)}</a>
      ${choice("Time zone", zones)}
      <button class="help" aria-keyshortcuts="?" @click=${showShortcuts}><kbd>?</kbd> Shortcuts</button>
    </nav>`;
}

function staleWarning() {
  const cause = overview.error?.message ?? overview.value?.stale;
  if (!cause || !overview.value) return nothing;
  const since = time(overview.value.sampled_at);
  return callout("bad", html`<b>Not updated since ${since}.</b> ${sentence(cause)}`);
}

const tokenPrompt = html`
  <main class="prompt">
    <img src="icon.svg" alt="" width="44" height="44">
    <h1>This tab needs the console's token</h1>
    <p>Paste the address that <code>corelog console</code> printed. It changes at every start.</p>
    <input aria-label="Address with token" placeholder="${location.origin}/#…" autocomplete="off"
      @input=${(/** @type {Event} */ event) => acceptToken(field(event).value)}>
  </main>`;

function refresh() {
  if (!document.hidden) refreshResources();
  redraw();
}

function refreshPeriodically() {
  refresh();
  setTimeout(refreshPeriodically, Math.min(overview.value?.interval_ms ?? 1000, MAX_REFRESH_MS));
}

function draw() {
  render(page(), document.body);
  discardUnusedResources();
  closeUnusedStream();
}

addEventListener("draw", draw);
addEventListener("hashchange", () => {
  takeTokenFromAddress();
  draw();
});
addEventListener("keydown", onKey);
addEventListener("token", refresh);
document.addEventListener("visibilitychange", refresh);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw);
takeTokenFromAddress();
refreshPeriodically();
