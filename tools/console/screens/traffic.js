// Who sends the most, and what do produces wait for?

import { meter } from "../parts/chart.js";
import { callout, empty, header, loaded, section } from "../parts/controls.js";
import { millis, percent, rate, size, throughput } from "../parts/numbers.js";
import { table } from "../parts/table.js";
import { joined, partitionLink, quiet, remark, sentence, topicLink, visible } from "../parts/text.js";
import { resource } from "../resources.js";
import { href } from "../route.js";
import { html, nothing } from "../view.js";

const NONE = quiet("–");
/** These statements are about a limit that was reached. The others hold of a healthy cluster too. */
const WARNINGS = ["saturated_shard", "hot_partition", "failing_client", "throttled_client"];

export function trafficScreen() {
  const content = loaded(resource("traffic"), ({ summary, unmeasured, clients, topics, brokers }) => [
    unmeasured.map((it) => callout("bad", sentence(it))),
    summary.map(({ kind, what }) => callout(WARNINGS.includes(kind) ? "warn" : "plain", sentence(what))),
    section("Clients", clients.length ? clientTable(clients) : empty("No client has sent a request.")),
    section("Topics", topics.length ? topicTable(topics) : empty("No topic was written or read.")),
    section("Mean wait of a produce", brokerTable(brokers)),
  ]);
  return [header("Traffic", ["Measured for two seconds at a time, as by corelog top"]), content];
}

/** @param {string | null} text @param {string} ifSum */
const name = (text, ifSum) => (text == null ? remark(ifSum) : text ? visible(text) : NONE);

const wait = (/** @type {number} */ ms) => (ms ? millis(ms) : NONE);

/** @param {ClientTraffic[]} rows */
function clientTable(rows) {
  const key = (/** @type {ClientTraffic} */ it) =>
    JSON.stringify([it.user, it.client_id, it.address, it.library]);
  const client = (/** @type {ClientTraffic} */ it) => html`
    ${name(it.client_id, it.user == null ? "all others" : "other client ids")}
    ${it.library ? html`<small>${visible(it.library)}</small>` : nothing}`;
  const user = (/** @type {ClientTraffic} */ it) =>
    it.user == null ? NONE : html`${name(it.user, "")} <small>${it.address}</small>`;
  return table({ label: "Clients", rows, key }, [
    { title: "Client id", cell: client },
    { title: "User", cell: user },
    { title: "In", kind: "number", cell: (it) => throughput(it.produce_bytes) },
    { title: "Out", kind: "number", cell: (it) => throughput(it.fetch_bytes) },
    { title: "Requests", kind: "number", cell: (it) => rate(it.requests) },
    {
      title: "Mean batch",
      kind: "number",
      cell: (it) => (it.mean_batch_bytes ? size(it.mean_batch_bytes) : NONE),
    },
    { title: "Errors", kind: "number", cell: (it) => (it.errors ? rate(it.errors) : NONE) },
    { title: "Throttled", kind: "number", cell: (it) => wait(it.throttled_ms) },
  ]);
}

/** @param {TopicTraffic[]} rows */
function topicTable(rows) {
  return table({ label: "Topics", rows, key: (it) => it.topic ?? "" }, [
    { title: "Topic", cell: (it) => (it.topic == null ? remark("all others") : topicLink(it.topic)) },
    { title: "In", kind: "number", cell: (it) => throughput(it.produce_bytes) },
    { title: "Records", kind: "number", cell: (it) => rate(it.produce_records) },
    { title: "Out", kind: "number", cell: (it) => throughput(it.fetch_bytes) },
    { title: "Busiest partition", cell: busiestPartition },
  ]);
}

/** @param {TopicTraffic} it */
function busiestPartition({ topic, produce_bytes, busiest_partition: busiest }) {
  if (topic == null || !busiest) return NONE;
  return html`${partitionLink({ topic, partition: busiest.partition })}
    <small>${percent(busiest.produce_bytes / produce_bytes)}, on broker ${busiest.broker}</small>`;
}

/** @param {BrokerTraffic[]} rows */
function brokerTable(rows) {
  const broker = (/** @type {BrokerTraffic} */ it) => html`
    <a href=${href("cores", { broker: it.broker })}>Broker ${it.broker}</a> <small>${rate(it.produces)}</small>`;
  const followers = (/** @type {BrokerTraffic} */ it) => {
    const waits = Object.entries(it.wait_ms.followers).toSorted((a, b) => b[1] - a[1]);
    return waits.length ? joined(waits.map(([id, ms]) => `${id}: ${millis(ms)}`)) : NONE;
  };
  return table({ label: "Waits", rows, key: (it) => it.broker }, [
    { title: "Leader", cell: broker },
    { title: "Busiest core", kind: "number", cell: (it) => meter(it.cpu) },
    { title: "Mean fsync", kind: "number", cell: (it) => wait(it.fsync_ms ?? 0) },
    { title: "Total", kind: "number", cell: (it) => html`<b>${wait(it.wait_ms.total)}</b>` },
    { title: "Shard", kind: "number", cell: (it) => wait(it.wait_ms.shard) },
    { title: "Memory", kind: "number", cell: (it) => wait(it.wait_ms.memory) },
    { title: "Disk", kind: "number", cell: (it) => wait(it.wait_ms.disk) },
    { title: "Other", kind: "number", cell: (it) => wait(it.wait_ms.other) },
    { title: "Followers", cell: followers },
    { title: "+ Quota", kind: "number", cell: (it) => wait(it.wait_ms.quota) },
  ]);
}
