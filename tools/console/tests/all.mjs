// All browser tests, in turn, against one cluster under load.

import { cleanUp, startCluster } from "./cluster.mjs";
import { testLive } from "./live.mjs";
import { consume, openTransaction, startLoad } from "./load.mjs";
import { testRecords } from "./records.mjs";
import { testOutages, testScreens } from "./screens.mjs";
import { createShareGroup, LONG_SHARE_SESSIONS } from "./share_group.mjs";
import { createHostileTopic, HOSTILE, MARKUP, testText } from "./text.mjs";

try {
  const cluster = await startCluster(3, [`broker.rack=${MARKUP}`, ...LONG_SHARE_SESSIONS]);
  await startLoad(cluster);
  await createShareGroup(cluster);
  await createHostileTopic(cluster);
  await consume(cluster, HOSTILE, "hostile");
  await openTransaction(cluster, HOSTILE, "invoices");
  await openTransaction(cluster, "billing-1", "invoices");
  for (const tests of [testText, testRecords, testScreens, testLive, testOutages]) await tests(cluster);
} finally {
  await cleanUp();
}
