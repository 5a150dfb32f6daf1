// What a reset of a group's offsets would do, and the command that does it.

import { callout, choice, command, empty, loaded, select, tiles } from "../parts/controls.js";
import { count, plural } from "../parts/numbers.js";
import { pager, table } from "../parts/table.js";
import { partitionLink, quiet } from "../parts/text.js";
import { thisHour, timeInput } from "../parts/time.js";
import { resource } from "../resources.js";
import { amend, route } from "../route.js";
import { html, nothing } from "../view.js";

/** @param {GroupDescription} description */
export function resetTab({ group, topics }) {
  const { topic, to = "earliest", after } = route().params;
  const byTime = to !== "earliest" && to !== "latest";
  const targets = [
    { label: "Earliest", chosen: to === "earliest", choose: () => amend({ to: "earliest" }) },
    { label: "Latest", chosen: to === "latest", choose: () => amend({ to: "latest" }) },
    { label: "Time", chosen: byTime, choose: () => amend({ to: thisHour() }) },
  ];
  const content = topic
    ? loaded(resource("group/reset", { name: group.group, topic, to, after }), (plan) =>
        preview(group, topic, plan),
      )
    : empty("Choose a topic to preview a reset of its offsets. The console changes nothing.");
  return html`
    <div class="toolbar">
      ${select("Topic", "topic", [["", "Choose a topic"], ...topics.map((it) => [it, it])])}
      to ${choice("Reset to", targets)}
      ${byTime ? timeInput(to, (iso) => amend({ to: iso })) : nothing}
    </div>
    ${content}`;
}

/** @param {Group} group @param {string} topic @param {ResetPlan} plan */
function preview(group, topic, plan) {
  const instruction = plan.members ? `stop the group's ${plural(plan.members, "member")}, then run` : "run";
  return [
    tiles([
      ["Read again", plural(plan.back.records, "record"), `in ${plural(plan.back.partitions, "partition")}`],
      [
        "Skipped",
        plural(plan.forward.records, "record"),
        `in ${plural(plan.forward.partitions, "partition")}`,
      ],
      [
        "Unchanged",
        plural(plan.unchanged, "partition"),
        plan.uncommitted ? `${count(plan.uncommitted)} more get their first offset` : null,
      ],
    ]),
    group.kind === "share"
      ? callout("plain", [
          "These figures compare start offsets. A reset also forgets which later records are finished, ",
          "so the group gets every record from the new offset on.",
        ])
      : nothing,
    callout(plan.members ? "warn" : "plain", [
      `This is a preview. To apply it, ${instruction}:`,
      command(plan.command),
    ]),
    table({ label: "New offsets", rows: plan.partitions.rows, key: (it) => it.partition }, [
      { title: "Partition", cell: ({ partition, offset }) => partitionLink({ topic, partition }, offset) },
      {
        title: group.kind === "share" ? "Start offset" : "Committed",
        kind: "number",
        cell: (it) => (it.committed ? count(it.committed) : quiet("none")),
      },
      { title: "New offset", kind: "number", cell: (it) => count(it.offset) },
    ]),
    pager(plan.partitions),
  ];
}
