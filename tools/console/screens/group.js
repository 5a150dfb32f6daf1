// One group: its lag by partition, and its members.

import { historySection } from "../parts/chart.js";
import { badge, callout, empty, header, loaded, tabs, tiles } from "../parts/controls.js";
import { compact, count, UNKNOWN } from "../parts/numbers.js";
import { pager, table } from "../parts/table.js";
import { joined, partitionLink, partitionName, quiet, sentence, visible } from "../parts/text.js";
import { duration, time } from "../parts/time.js";
import { resource } from "../resources.js";
import { route } from "../route.js";
import { trend } from "./groups.js";
import { resetTab } from "./reset.js";

/** @param {string} name */
export function groupScreen(name) {
  const { bar, view } = tabs({ lag: lagTab, members: membersTab, reset: resetTab });
  const described = resource("group", { name, after: view === lagTab ? route().params.after : null });
  const it = described.value;
  const facts = it && [
    visible(it.group.kind),
    it.assignor && visible(`assignor ${it.assignor}`),
    it.coordinator != null && `coordinator ${it.coordinator}`,
  ];
  return [header(name, facts, bar), loaded(described, view)];
}

/** @param {GroupDescription} description */
function lagTab({ group, members, partitions }) {
  const unread = partitions.rows.flatMap((it) => it.next_unread_at ?? []);
  const oldest = unread.length ? Math.min(...unread) : null;
  const isShare = group.kind === "share";
  const pending = isShare ? "unfinished" : "unread";
  /** @param {GroupPartition} it */
  const client = (it) =>
    it.client_id == null ? quiet(members ? "unassigned" : UNKNOWN) : visible(it.client_id);
  const list = table({ label: "Partitions", rows: partitions.rows, key: partitionName }, [
    { title: "Partition", cell: (it) => partitionLink(it, it.lag === "0" ? null : it.committed) },
    isShare
      ? { title: "Members", kind: "number", cell: (it) => count(it.members) }
      : { title: "Client", cell: client },
    {
      title: isShare ? "Start offset" : "Committed",
      kind: "number",
      cell: (it) => (group.error ? count(it.committed) : committedOffset(it)),
    },
    { title: "End offset", kind: "number", cell: (it) => count(it.end) },
    { title: "Lag", kind: "number", cell: (it) => count(it.lag) },
    { title: `Next ${pending} record`, kind: "number", cell: nextUnread },
  ]);
  return [
    tiles([
      ["Lag", count(group.lag), trend(group)],
      [
        `Oldest ${pending} ${partitions.rows.length < partitions.total ? "on this page" : "record"}`,
        group.lag === "0" ? "none" : time(oldest),
        age(oldest),
      ],
      ["Members", count(members?.length), group.state],
    ]),
    historySection("History", { of: "group", name: group.group }, [
      { title: "Lag, in records", lines: { lag: "" }, format: compact },
    ]),
    partitions.total
      ? [list, pager(partitions)]
      : empty(`No ${isShare ? "start" : "committed"} offsets are known.`),
  ];
}

/** @param {Figure} ms */
const age = (ms) => (ms == null || ms > Date.now() ? "" : `${duration(Date.now() - ms)} ago`);

/** @param {GroupPartition} partition */
function nextUnread({ lag, next_unread_at }) {
  return lag === "0" ? quiet("none") : joined([time(next_unread_at), age(next_unread_at)], " · ");
}

/** @param {GroupPartition} partition */
function committedOffset({ committed, start }) {
  if (committed == null) return quiet("none");
  const deleted = start != null && BigInt(committed) < BigInt(start);
  return deleted ? badge("warn", `${count(committed)}, before the log start`) : count(committed);
}

/** @param {GroupDescription} description */
function membersTab({ group, members, members_error }) {
  if (members_error) return callout("bad", sentence(members_error));
  if (!members?.length) return empty("This group has no members.");
  /** @type {import("../parts/table.js").Column<(typeof members)[number]>} */
  const instanceId = {
    title: "Instance id",
    cell: (it) => (it.instance_id == null ? quiet("none") : visible(it.instance_id)),
  };
  return table({ label: "Members", rows: members, key: (it) => it.member_id }, [
    { title: "Client", cell: (it) => visible(it.client_id) },
    { title: "Host", cell: (it) => visible(it.client_host) },
    { title: "Member id", kind: "wide", cell: (it) => visible(it.member_id) },
    ...(group.kind === "share" ? [] : [instanceId]),
    { title: "Partitions", kind: "number", cell: (it) => count(it.partitions) },
  ]);
}
