// What limits each broker: a core, or its disk?

import { historySection, meter } from "../parts/chart.js";
import { badge, callout, header, loaded } from "../parts/controls.js";
import { count, millis, percent, plural, rate, size, throughput, UNKNOWN } from "../parts/numbers.js";
import { table } from "../parts/table.js";
import { quiet, sentence } from "../parts/text.js";
import { resource } from "../resources.js";
import { hrefWith, route } from "../route.js";
import { html, nothing } from "../view.js";

/** @typedef {Shard & {broker: number}} Core */

/** @type {import("../parts/chart.js").Chart[]} */
const CHARTS = [
  { title: "CPU", lines: { busy: "" }, format: percent },
  { title: "Traffic", lines: { in_bytes: "in", out_bytes: "out" }, format: throughput },
  { title: "Fsync", lines: { flush_p50_ms: "p50", flush_p99_ms: "p99" }, format: millis },
  { title: "Requests", lines: { requests: "" }, format: rate },
  { title: "Disk writes", lines: { disk_write_bytes: "" }, format: throughput },
  { title: "Memory", lines: { memory_bytes: "" }, format: size },
];

const LIMITS = {
  cpu: { name: "CPU", remedy: "Spread the load over more partitions and cores, or send larger batches." },
  disk: { name: "disk", remedy: "Use a faster disk or more brokers, or lower the topics' durability." },
};

const name = (/** @type {Core} */ core) => `Broker ${core.broker}, core ${core.shard}`;

export function coresScreen() {
  const { broker, shard = "0" } = route().params;
  const content = loaded(resource("shards"), ({ brokers }) => {
    const cores = brokers.flatMap(({ id, shards }) => shards.map((it) => ({ ...it, broker: id })));
    const current = cores.find((it) => `${it.broker}` === broker && `${it.shard}` === shard) ?? cores.at(0);
    return [
      brokers.map(({ id, error }) => error && callout("warn", html`<b>Broker ${id}:</b> ${sentence(error)}`)),
      current && [
        verdict(cores),
        coreTable(cores, current),
        historySection(name(current), { of: "shard", broker: current.broker, shard: current.shard }, CHARTS),
      ],
    ];
  });
  return [header("Cores", ["Each runs one shard, with its own partitions, memory and journal"]), content];
}

/** @param {Core[]} cores */
function verdict(cores) {
  const failures = cores
    .filter((it) => it.failure || it.disk_full)
    .map((it) =>
      callout("bad", html`<b>${name(it)} cannot write.</b> ${sentence(it.failure ?? "its disk is full")}`),
    );
  const limits = Object.entries(LIMITS).flatMap(([limit, { name, remedy }]) => {
    const limited = cores.filter((it) => it.limit === limit).length;
    return limited
      ? callout("warn", html`<b>The ${name} limits ${plural(limited, "core")}.</b> ${remedy}`)
      : [];
  });
  if (failures.length || limits.length) return [failures, limits];
  if (cores.every((it) => it.busy == null)) return callout("plain", "The load is known after two samples.");
  const highest = (/** @type {"busy" | "flush_busy"} */ share) =>
    percent(Math.max(...cores.map((it) => it[share] ?? 0)));
  return callout(
    "good",
    html`<b>None of these cores is at its limit.</b>
      The highest CPU use is ${highest("busy")}, and the highest share of time in fsync ${highest("flush_busy")}.
      Other processes on the same machine are not counted.`,
  );
}

/** @param {Core[]} cores @param {Core} current */
function coreTable(cores, current) {
  return table({ label: "Cores", rows: cores, key: name, current }, [
    { title: "Core", cell: identity },
    { title: "CPU", kind: "number", cell: (it) => meter(it.busy) },
    { title: "In fsync", kind: "number", cell: (it) => meter(it.flush_busy) },
    { title: "Fsync p99", kind: "number", cell: fsync },
    { title: "In", kind: "number", cell: (it) => throughput(it.in_bytes) },
    { title: "Out", kind: "number", cell: (it) => throughput(it.out_bytes) },
    {
      title: "Memory",
      kind: "number",
      cell: (it) => html`${size(it.memory_bytes)} <small>of ${size(it.memory_budget_bytes)}</small>`,
    },
    { title: "Journal files", kind: "number", cell: (it) => count(it.journal_files) },
  ]);
}

/** @param {Core} core */
function identity(core) {
  return html`<a href=${hrefWith({ broker: core.broker, shard: core.shard })}>${name(core)}</a>
    ${core.limit ? badge("warn", `${LIMITS[core.limit].name}-bound`) : nothing}
    <small>${plural(core.partitions, "partition")}, ${plural(core.connections, "connection")}</small>`;
}

/** @param {Core} core */
function fsync({ busy, flush_p50_ms, flush_p99_ms }) {
  if (flush_p99_ms == null) return quiet(busy == null ? UNKNOWN : "none");
  return html`${millis(flush_p99_ms)} <small>p50 ${millis(flush_p50_ms)}</small>`;
}
