// How replication is shown, wherever partitions are listed or counted.

import { badge } from "./controls.js";
import { count } from "./numbers.js";
import { joined } from "./text.js";

/** @type {import("./table.js").Column<Placement>[]} */
export const PLACEMENT_COLUMNS = [
  { title: "Leader", cell: (it) => it.leader ?? badge("bad", "offline") },
  { title: "Replicas", cell: (it) => it.replicas.join(", ") },
  { title: "In sync", cell: inSync },
];

/** @param {Placement} placement */
function inSync({ replicas, in_sync }) {
  const brokers = in_sync.join(", ");
  return in_sync.length < replicas.length ? badge("warn", brokers ? `only ${brokers}` : "none") : brokers;
}

/**
 * Null if all partitions are in sync.
 * @param {{offline: number, under_replicated: number}} counts
 */
export function replicationBadges({ offline, under_replicated }) {
  const badges = [
    offline && badge("bad", `${count(offline)} offline`),
    under_replicated && badge("warn", `${count(under_replicated)} under-replicated`),
  ];
  return offline || under_replicated ? joined(badges, " ") : null;
}
