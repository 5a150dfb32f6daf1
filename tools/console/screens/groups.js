// Which group is behind, since when, and will it catch up?

import { withSparkline } from "../parts/chart.js";
import { badge, callout, empty, findInput, header, loaded } from "../parts/controls.js";
import { count, plural, UNKNOWN } from "../parts/numbers.js";
import { pager, table } from "../parts/table.js";
import { groupLink, joined, quiet, sentence, topicLink, visible } from "../parts/text.js";
import { duration, time } from "../parts/time.js";
import { resource } from "../resources.js";
import { route } from "../route.js";
import { html } from "../view.js";

/** @type {Record<string, import("../parts/table.js").Column<Group>>} */
export const GROUP_COLUMNS = {
  name: { title: "Group", sort: "name", cell: (it) => groupLink(it.group) },
  state: {
    title: "State",
    cell: (it) => badge(it.state === "stable" ? "good" : "plain", it.state ?? UNKNOWN),
  },
  kind: { title: "Type", cell: (it) => visible(it.kind) },
  topics: { title: "Topics", cell: (it) => joined(it.topics.map(topicLink)) },
  lag: { title: "Lag", kind: "number", sort: "lag", cell: (it) => withSparkline(count(it.lag), it.spark) },
  trend: { title: "Trend", cell: trend },
};

export function groupsScreen() {
  const { find, sort = "lag", after } = route().params;
  const groups = resource("groups", { find, sort, after });
  const incomplete = groups.value?.incomplete;
  const list = loaded(groups, (page) => {
    if (!page.matching) return empty(find ? "No group matches." : "There are no groups that you may see.");
    return [
      table({ label: "Groups", rows: page.rows, key: (it) => it.group, sort }, Object.values(GROUP_COLUMNS)),
      pager(page),
    ];
  });
  return html`
    ${header("Groups", [groups.value && plural(groups.value.matching, find ? "matching group" : "group")])}
    <div class="toolbar">${findInput("Find a group")}</div>
    ${incomplete && callout("warn", ["Groups may be missing. ", sentence(incomplete)])}
    ${list}`;
}

/** @param {Group} group */
export function trend(group) {
  const omitted = group.uncommitted_partitions;
  if (!omitted) return direction(group);
  return [direction(group), " ", badge("warn", `omits ${plural(omitted, "partition")} without a commit`)];
}

/** @param {Group} group */
function direction({ error, lag, trend, growing_since, stalled_since, caught_up_in_ms, max_delay_ms }) {
  if (error) return quiet(visible(error));
  if (lag === "0") return quiet("caught up");
  if (trend === "growing")
    return badge("warn", growing_since ? `growing since ${time(growing_since)}` : trend);
  if (stalled_since) return badge("warn", `stands still since ${time(stalled_since)}`);
  if (max_delay_ms != null) return quiet(`less than ${duration(max_delay_ms)} behind`);
  if (trend === "shrinking")
    return badge("good", caught_up_in_ms ? `catches up in ${duration(caught_up_in_ms)}` : trend);
  return quiet(trend ?? "no trend yet");
}
