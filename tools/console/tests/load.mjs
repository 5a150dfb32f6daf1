// A light load that gives every screen something to show.

import { setTimeout } from "node:timers/promises";
import { connected, defer } from "./cluster.mjs";

/** @import { Cluster } from "./cluster.mjs" */

/** @param {number} n */
function order(n) {
  const customer = (n * 7919) % 997;
  const state = ["placed", "paid", "packed", "sent"][customer % 4];
  return {
    key: `customer-${customer}`,
    value: `{"order":${733145107141700001n + BigInt(n)},"state":"${state}","customer":{"id":${customer}},"cents":${199 + customer * 13}}`,
    headers: { source: "checkout" },
  };
}

/**
 * Writes to `orders`, which `shipping` reads and `billing` does not.
 * @param {Cluster} cluster
 */
export async function startLoad(cluster) {
  let written = 0;
  const orders = (/** @type {number} */ length) => Array.from({ length }, () => order(written++));
  await cluster.createTopic("orders", orders(200), 6);
  await cluster.createTopic("invoices", orders(20), 3);
  await consume(cluster, "shipping", "orders");
  const partitions = Array.from({ length: 6 }, (_, partition) => ({ partition, offset: "5" }));
  await cluster.admin.setOffsets({ groupId: "billing", topic: "orders", partitions });

  let running = true;
  const writing = (async () => {
    while (running) {
      await cluster.producer.send({ topic: "orders", messages: orders(20) });
      await setTimeout(400);
    }
  })();
  defer(() => {
    running = false;
    return writing;
  });
}

/**
 * @param {Cluster} cluster
 * @param {string} groupId Also the client id.
 * @param {string} topic
 */
export async function consume(cluster, groupId, topic) {
  const consumer = await connected(cluster.client(groupId).consumer({ groupId, maxWaitTimeInMs: 1000 }));
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachBatch: async () => {} });
}

/** @param {Cluster} cluster @param {string} transactionalId @param {string} topic */
export async function openTransaction(cluster, transactionalId, topic) {
  const producer = await connected(
    cluster.client().producer({ transactionalId, transactionTimeout: 900_000 }),
  );
  const transaction = await producer.transaction();
  await transaction.send({ topic, messages: [{ value: "not committed" }] });
}
