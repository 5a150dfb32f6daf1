// One topic: its records, whether its load is even, who reads it, and what is set.

import { historySection, meter } from "../parts/chart.js";
import { badge, callout, empty, findInput, header, loaded, tabs } from "../parts/controls.js";
import { compact, count, percent, plural, rate, size } from "../parts/numbers.js";
import { PLACEMENT_COLUMNS, replicationBadges } from "../parts/replicas.js";
import { pager, table } from "../parts/table.js";
import { groupLink, partitionLink, prose, quiet, remark, visible } from "../parts/text.js";
import { duration } from "../parts/time.js";
import { recordsTab } from "../records/tab.js";
import { resource } from "../resources.js";
import { route } from "../route.js";
import { html, nothing } from "../view.js";

/** Below this many records a second, an uneven load is likely to be chance. */
const MIN_RATE_FOR_SKEW = 50;

/** @typedef {Responses["topics/:topic"]} Description */

/** @param {string} name */
export function topicScreen(name) {
  const described = resource("topics/:topic", { topic: name, after: route().params.after });
  const topic = described.value?.topic;
  const { bar, view } = tabs({
    records: recordsTab,
    partitions: partitionsTab,
    groups: groupsTab,
    settings: settingsTab,
  });
  const facts = topic && [
    `${plural(topic.partitions, "partition")} × ${plural(topic.replication_factor, "replica")}`,
    topic.size_bytes != null && size(topic.size_bytes),
    topic.rate != null && `${compact(topic.rate)} records/s in`,
    topic.mirror && badge("plain", "read-only mirror"),
    replicationBadges(topic),
  ];
  return [header(name, facts, bar), loaded(described, view)];
}

/** @param {Description} description */
function partitionsTab({ topic, partitions }) {
  const share = (/** @type {Partition} */ it) =>
    it.rate == null || topic.rate == null ? null : it.rate / (topic.rate || 1);
  const skewAbove =
    Number(topic.rate) < MIN_RATE_FOR_SKEW || topic.partitions === 1
      ? 1
      : Math.min(0.9, 0.1 + 2 / topic.partitions);
  const isTiered = partitions.rows.some((it) => it.tiers);
  const hot = partitions.rows.find((it) => Number(share(it)) > skewAbove);
  return [
    historySection("History", { of: "topic", name: topic.name }, [
      { title: "Records in", lines: { rate: "" }, format: rate },
      { title: "Size", lines: { size_bytes: "" }, format: size },
    ]),
    table({ label: "Partitions", rows: partitions.rows, key: (it) => it.partition }, [
      { title: "Partition", cell: ({ partition }) => partitionLink({ topic: topic.name, partition }) },
      ...PLACEMENT_COLUMNS,
      { title: "Core", cell: (it) => count(it.shard) },
      { title: "Start offset", kind: "number", cell: (it) => count(it.start) },
      { title: "End offset", kind: "number", cell: (it) => count(it.end) },
      { title: isTiered ? "Local size" : "Size", kind: "number", cell: (it) => size(it.size_bytes) },
      { title: "Records in", kind: "number", cell: (it) => rate(it.rate) },
      { title: "Share", kind: "number", cell: (it) => meter(share(it), skewAbove) },
    ]),
    isTiered ? tiersTable(partitions.rows) : nothing,
    pager(partitions),
    hot
      ? callout(
          "warn",
          `The load is uneven: partition ${hot.partition} gets ${percent(share(hot))} of the records. Check the producers' keys.`,
        )
      : nothing,
  ];
}

/** @param {Partition[]} rows */
function tiersTable(rows) {
  const remote = (/** @type {Int64 | null | undefined} */ offset) =>
    offset == null ? remark("none yet") : count(offset);
  return table({ label: "Tiered storage", rows, key: (it) => it.partition }, [
    { title: "Partition", cell: (it) => count(it.partition) },
    { title: "In the object store from", kind: "number", cell: (it) => remote(it.tiers?.remote_start) },
    { title: "In the object store until", kind: "number", cell: (it) => remote(it.tiers?.remote_end) },
    { title: "On the leader's disk from", kind: "number", cell: (it) => count(it.tiers?.local_start) },
    { title: "Records to upload", kind: "number", cell: (it) => count(it.tiers?.upload_lag) },
  ]);
}

/** @param {Description} description */
function groupsTab({ topic }) {
  if (topic.group_count == null) return empty("The groups are unknown. The overview says why.");
  if (!topic.groups.length) return empty("No group has committed an offset for this topic.");
  return table({ label: "Groups", rows: topic.groups, key: (it) => it.group }, [
    { title: "Group", cell: (it) => groupLink(it.group) },
    { title: "Lag in this topic", kind: "number", cell: (it) => count(it.lag) },
  ]);
}

/** @param {Description} description */
function settingsTab({ topic }) {
  const find = route().params.find?.toLowerCase() ?? "";
  const rank = (/** @type {Setting} */ it) => ["topic", "broker", "default"].indexOf(it.source);
  const list = loaded(resource("topics/:topic/settings", { topic: topic.name }), ({ settings }) => {
    const rows = settings.filter((it) => it.name.includes(find)).sort((a, b) => rank(a) - rank(b));
    if (!rows.length) return empty("No setting matches.");
    return table({ label: "Settings", rows, key: (it) => it.name }, [
      { title: "Setting", cell: (it) => it.name },
      {
        title: "Value",
        cell: settingValue,
      },
      {
        title: "Source",
        cell: (it) => (it.source === "default" ? quiet(it.source) : badge("plain", it.source)),
      },
      { title: "Meaning", kind: "wide", cell: (it) => it.documentation && quiet(prose(it.documentation)) },
    ]);
  });
  return html`<div class="toolbar">${findInput("Find a setting")}</div>${list}`;
}

/**
 * Long times and sizes are repeated in larger units.
 * @param {Setting} setting
 */
function settingValue({ name, value }) {
  if (!value) return remark("empty");
  const number = Number(value);
  const format = name.endsWith(".ms") ? duration : name.endsWith(".bytes") ? size : null;
  const rounded = Number.isSafeInteger(number) && number >= 10_000 ? format?.(number) : null;
  return html`<code>${visible(value)}</code> <small>${rounded}</small>`;
}
