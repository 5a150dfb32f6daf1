// What holds up consumers that read committed records?

import { callout, command, empty, header, loaded, section } from "../parts/controls.js";
import { count, plural, UNKNOWN } from "../parts/numbers.js";
import { pager, table } from "../parts/table.js";
import { joined, partitionLink, partitionName, sentence, visible } from "../parts/text.js";
import { duration, time } from "../parts/time.js";
import { discard, resource } from "../resources.js";
import { amend, route } from "../route.js";
import { html, nothing, redraw } from "../view.js";

export function transactionsScreen() {
  return [
    header("Transactions", ["A read_committed consumer waits at the oldest open one"]),
    section("Open", loaded(resource("transactions", { after: route().params.after }), openTransactions)),
    hangingSection(),
  ];
}

/** @param {Responses["transactions"]} page */
function openTransactions(page) {
  const warning =
    page.incomplete && callout("warn", ["Transactions may be missing. ", sentence(page.incomplete)]);
  if (!page.total) return warning || empty("No transaction is open.");
  const age = (/** @type {Transaction} */ { started_at }) =>
    started_at == null
      ? UNKNOWN
      : html`${duration(page.sampled_at - started_at)} <small>since ${time(started_at)}</small>`;
  const list = table({ label: "Open transactions", rows: page.rows, key: (it) => it.transactional_id }, [
    { title: "Transactional id", cell: (it) => visible(it.transactional_id) },
    { title: "State", cell: (it) => it.state },
    { title: "Open for", kind: "number", cell: age },
    { title: "Timeout", kind: "number", cell: (it) => duration(it.timeout_ms) },
    { title: "Partitions", cell: partitions },
    { title: "To abort it", kind: "wide", cell: (it) => command(it.command) },
  ]);
  return [warning, list, pager(page), listAll(page.total, page.matching, "list")];
}

/** @param {Transaction} transaction */
function partitions({ partitions, partition_count }) {
  const more = partition_count - partitions.length;
  return joined([...partitions.map((it) => partitionLink(it)), more && `${count(more)} more`]);
}

function hangingSection() {
  const result = route().params.hanging ? resource("transactions/hanging", {}, { once: true }) : null;
  const check = () => {
    if (result) discard(result);
    amend({ hanging: "true" });
    redraw();
  };
  const explanation =
    "A transaction hangs if it is open in a partition, but no coordinator will complete it.";
  const content = result ? loaded(result, hangingTransactions) : empty(explanation);
  return section("Hanging", content, html`<button @click=${check}>Check all partitions</button>`);
}

const HIDDEN_BY_ACLS = "With ACLs, a transactional id that you may not describe looks hanging too.";

/** @param {Responses["transactions/hanging"]} result */
function hangingTransactions({ checked_partitions, errors, hanging: { rows, total } }) {
  const list = table(
    { label: "Hanging transactions", rows, key: (it) => `${partitionName(it)}@${it.start_offset}` },
    [
      { title: "Partition", cell: (it) => partitionLink(it, it.start_offset) },
      { title: "Producer id", kind: "number", cell: (it) => it.producer_id },
      { title: "Start offset", kind: "number", cell: (it) => count(it.start_offset) },
      { title: "Last active", kind: "number", cell: (it) => time(it.last_active_at) },
      { title: "To abort it", kind: "wide", cell: (it) => command(it.command) },
    ],
  );
  return [
    errors.map((error) => callout("warn", sentence(error))),
    total ? callout("plain", HIDDEN_BY_ACLS) : nothing,
    total ? list : empty(`No transaction hangs in the ${plural(checked_partitions, "partition")} checked.`),
    listAll(total, rows.length, "find-hanging"),
  ];
}

/** @param {number} total @param {number} shown @param {string} subcommand */
function listAll(total, shown, subcommand) {
  if (total <= shown) return nothing;
  return callout(
    "plain",
    html`There are ${count(total)} in all: see <code>corelog transaction ${subcommand}</code>.`,
  );
}
