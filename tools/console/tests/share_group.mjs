// A share group with idle members. KafkaJS has no share consumer, so they join with a raw request.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { eventually } from "./browser.mjs";

/** @import { Cluster } from "./cluster.mjs" */

const SHARE_GROUP_HEARTBEAT = 76;
/** In a response, after the length, the header and the throttle time. */
const ERROR_CODE_POSITION = 13;

/** With these settings, one heartbeat keeps a member in its group for all tests. */
export const LONG_SHARE_SESSIONS = [
  "group.share.session.timeout.ms=3600000",
  "group.share.max.session.timeout.ms=3600000",
];

/**
 * The two members of `workers` share the one partition of `jobs`. 12 of its 50 records are finished.
 * @param {Cluster} cluster
 */
export async function createShareGroup(cluster) {
  const jobs = Array.from({ length: 50 }, (_, n) => ({ value: `job ${n}` }));
  await cluster.createTopic("jobs", jobs);
  await cluster.run("group reset-offsets workers --share --topic=jobs --to-offset=12 --execute");
  const { brokers } = await cluster.admin.describeCluster();
  for (const member of ["worker-1", "worker-2"]) {
    const request = joinRequest("workers", member, "jobs");
    // Only the coordinator accepts the request.
    await eventually(async () => {
      const errors = await Promise.all(brokers.map((it) => errorCode(it, request)));
      assert.ok(errors.includes(0), `${member} cannot join: error codes ${errors}`);
    });
  }
}

/** @param {string} group @param {string} member Also the client id. @param {string} topic */
function joinRequest(group, member, topic) {
  // Every number and length is below 128.
  const int16 = (/** @type {number} */ n) => [0, n];
  const int32 = (/** @type {number} */ n) => [0, 0, 0, n];
  const string = (/** @type {string} */ text) => [...int16(text.length), ...Buffer.from(text)];
  const compact = (/** @type {string} */ text) => [text.length + 1, ...Buffer.from(text)];
  const [version, correlationId, memberEpoch] = [int16(1), int32(0), int32(0)];
  const [noRack, oneTopic, noTags] = [0, 2, 0];
  const header = [int16(SHARE_GROUP_HEARTBEAT), version, correlationId, string(member), noTags];
  const body = [compact(group), compact(member), memberEpoch, noRack, oneTopic, compact(topic), noTags];
  const bytes = [...header, ...body].flat();
  return Buffer.from([...int32(bytes.length), ...bytes]);
}

/** @param {{host: string, port: number}} broker @param {Buffer} request */
async function errorCode({ host, port }, request) {
  const socket = connect(port, host);
  try {
    socket.write(request);
    const [response] = await once(socket, "data", { signal: AbortSignal.timeout(30_000) });
    return response.readInt16BE(ERROR_CODE_POSITION);
  } finally {
    socket.destroy();
  }
}
