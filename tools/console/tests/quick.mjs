// The one browser test that every change passes.

import { test } from "node:test";
import { withTab } from "./browser.mjs";
import { cleanUp, startCluster } from "./cluster.mjs";
import { createHostileTopic, recordsStayText } from "./text.mjs";

test("keys, values and headers stay text", async (context) => {
  context.after(cleanUp);
  const cluster = await startCluster(1);
  await createHostileTopic(cluster);
  await withTab(cluster.url, recordsStayText);
});
