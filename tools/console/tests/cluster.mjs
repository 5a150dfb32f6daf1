// Real brokers and a real console, on ports that the system picks.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import kafkajs from "kafkajs";

const CORELOG = process.env.CORELOG ?? "corelog";

/** @type {(() => unknown)[]} */
const cleanups = [];

/** @param {() => unknown} cleanup */
export const defer = (cleanup) => cleanups.push(cleanup);

export async function cleanUp() {
  for (const cleanup of cleanups.splice(0).reverse()) {
    await Promise.resolve().then(cleanup).catch(console.error);
  }
}

/**
 * Starts `corelog`, and waits for the JSON that it prints when ready.
 * @param {string[]} args
 */
async function corelog(...args) {
  const child = spawn(CORELOG, [...args, "--format=json"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  const stop = () => child.kill("SIGINT") && exited;
  defer(stop);
  process.on("exit", stop);
  let printed = "";
  for await (const line of createInterface(child.stdout)) {
    printed += line;
    if (/^(\{.*)?\}$/.test(line)) return { ...JSON.parse(printed), stop };
  }
  throw new Error(`corelog ${args[0]} exited before it was ready`);
}

/** @typedef {Awaited<ReturnType<typeof startCluster>>} Cluster */

/** @param {number} brokers @param {string[]} settings */
export async function startCluster(brokers, settings = []) {
  const directory = await mkdtemp(join(tmpdir(), "corelog-console-"));
  defer(() => rm(directory, { recursive: true }));
  const options = [`--brokers=${brokers}`, `--data-dir=${directory}`, ...settings.map((it) => `--set=${it}`)];
  const started = await corelog("cluster", "start", "--free-ports", "--cores=1", ...options);
  const client = (clientId = "test") =>
    new kafkajs.Kafka({ clientId, brokers: started.kafka.split(","), logLevel: kafkajs.logLevel.NOTHING });
  /** @returns {Promise<{url: string, stop: () => unknown}>} */
  const startConsole = (interval = "1s") =>
    corelog("console", `--brokers=${started.native}`, "--listen=127.0.0.1:0", `--interval=${interval}`);
  const admin = await connected(client().admin());
  const producer = await connected(client().producer());
  return {
    client,
    admin,
    producer,
    startConsole,
    url: (await startConsole()).url,
    /** @type {{id: number, pid: number}[]} */
    brokers: started.brokers,
    /** @param {string} command The arguments of `corelog`, separated by spaces. */
    run: (command) => promisify(execFile)(CORELOG, [...command.split(" "), `--brokers=${started.native}`]),
    /** @param {string} topic @param {import("kafkajs").Message[]} messages */
    async createTopic(topic, messages, numPartitions = 1) {
      await admin.createTopics({ topics: [{ topic, numPartitions }] });
      if (messages.length) await producer.send({ topic, messages });
    },
  };
}

/**
 * @template {{connect(): Promise<void>, disconnect(): Promise<void>}} Client
 * @param {Client} client
 */
export async function connected(client) {
  await client.connect();
  defer(() => client.disconnect());
  return client;
}
