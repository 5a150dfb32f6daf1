// Which topics are there, and which are busy?

import { withSparkline } from "../parts/chart.js";
import { badge, checkbox, empty, findInput, header, loaded } from "../parts/controls.js";
import { count, plural, rate, size, UNKNOWN } from "../parts/numbers.js";
import { replicationBadges } from "../parts/replicas.js";
import { pager, table } from "../parts/table.js";
import { groupLink, joined, quiet, topicLink } from "../parts/text.js";
import { resource } from "../resources.js";
import { route } from "../route.js";
import { html } from "../view.js";

/** @type {Record<string, import("../parts/table.js").Column<Topic>>} */
export const TOPIC_COLUMNS = {
  name: {
    title: "Topic",
    sort: "name",
    cell: (it) =>
      html`${topicLink(it.name)} ${it.mirror ? badge("plain", "mirror") : null} ${replicationBadges(it)}`,
  },
  partitions: { title: "Partitions", kind: "number", sort: "partitions", cell: (it) => count(it.partitions) },
  replicas: { title: "Replicas", kind: "number", cell: (it) => it.replication_factor },
  stored: { title: "Size", kind: "number", sort: "size", cell: (it) => size(it.size_bytes) },
  traffic: {
    title: "Records in",
    kind: "number",
    sort: "rate",
    cell: (it) => withSparkline(rate(it.rate), it.spark),
  },
  groups: { title: "Groups", kind: "wide", cell: groups },
};

export function topicsScreen() {
  const { find, sort = "rate", internal, after } = route().params;
  const topics = resource("topics", { find, sort, internal, after });
  const list = loaded(topics, (page) => {
    if (!page.matching && find) return empty("No topic matches.");
    if (!page.matching) return empty("There are no topics that you may see.");
    return [
      table({ label: "Topics", rows: page.rows, key: (it) => it.name, sort }, Object.values(TOPIC_COLUMNS)),
      pager(page),
    ];
  });
  return html`
    ${header("Topics", [topics.value && plural(topics.value.matching, find ? "matching topic" : "topic")])}
    <div class="toolbar">${findInput("Find a topic")}${checkbox("Internal topics", "internal")}</div>
    ${list}`;
}

/** @param {Topic} topic */
function groups({ groups, group_count }) {
  if (!group_count) return quiet(group_count == null ? UNKNOWN : "none");
  const named = groups.map((it) => html`${groupLink(it.group)} ${quiet(`lag ${count(it.lag)}`)}`);
  return joined(
    [...named, group_count > groups.length && quiet(`${count(group_count - groups.length)} more`)],
    " · ",
  );
}
