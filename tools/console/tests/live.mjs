// The live view.

import assert from "node:assert/strict";
import { test } from "node:test";
import { expectTexts, see, visit, withTab } from "./browser.mjs";

const MAX_HEAP_BYTES = 50e6;

/**
 * Runs in the page.
 * @param {boolean} value
 */
function setHidden(value) {
  Object.defineProperty(document, "hidden", { value, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}

/**
 * Runs in the page: makes up a stream of 1 kB records, which the command would limit to 200 a second.
 * @param {number} total
 */
function streamRecords(total) {
  let offset = 0;
  const line = () => {
    const value = `${offset}`.padEnd(1000, "x");
    const record = {
      partition: 0,
      offset: `${offset++}`,
      timestamp: Date.now(),
      key: "k",
      value,
      value_bytes: 1000,
      headers: [],
    };
    return `${JSON.stringify({ record })}\n`;
  };
  const body = new ReadableStream({
    async pull(controller) {
      // Every record is drawn before more come.
      while (offset && !document.querySelector("td.value")?.textContent.startsWith(`${offset - 1}x`)) {
        await new Promise(requestAnimationFrame);
      }
      if (offset < total)
        controller.enqueue(new TextEncoder().encode(Array.from({ length: 500 }, line).join("")));
    },
  });
  const real = fetch;
  window.fetch = async (url, options) =>
    String(url).includes("follow=true") ? new Response(body) : real(url, options);
}

/** @param {import("./cluster.mjs").Cluster} cluster */
export async function testLive({ url, createTopic, producer }) {
  await createTopic("live", [{ value: "a" }]);
  const send = (/** @type {string} */ value) => producer.send({ topic: "live", messages: [{ value }] });

  await test("live records wait while the list is pointed at or the tab is hidden", () =>
    withTab(url, async (tab) => {
      await tab.clock.install();
      await tab.reload();
      const values = tab.locator("td.value");
      await visit(tab, "topics?name=live&from=live");
      await values.hover();
      await send("b");
      await see(tab, "1 new");
      await expectTexts(values, ["a"]);
      await tab.mouse.move(0, 0);
      await expectTexts(values, ["b", "a"]);

      const closed = tab.waitForEvent("requestfailed", (request) => request.url().includes("follow=true"));
      await tab.evaluate(setHidden, true);
      await closed;
      await send("c");
      let requests = 0;
      tab.on("request", () => requests++);
      await tab.clock.runFor(20_000);
      assert.equal(requests, 0);
      await tab.evaluate(setHidden, false);
      await expectTexts(values, ["c", "b", "a"]);
    }));

  await test("a live tab needs less than 50 MB of heap after 100,000 records", (context) =>
    withTab(url, async (tab) => {
      await tab.evaluate(streamRecords, 100_000);
      await tab.goto("/#/topics?name=live&from=live");
      // The rows are still made, but not laid out, which would take minutes.
      await tab.locator(".list").evaluate((list) => list.setAttribute("hidden", ""));
      const isDone = () => document.querySelector("td.value")?.textContent.startsWith("99999x");
      await tab.waitForFunction(isDone, null, { polling: 1000, timeout: 600_000 });
      const session = await tab.context().newCDPSession(tab);
      await session.send("HeapProfiler.collectGarbage");
      const { usedSize } = await session.send("Runtime.getHeapUsage");
      const { nodes } = await session.send("Memory.getDOMCounters");
      context.diagnostic(`${(usedSize / 1e6).toFixed(1)} MB of heap, ${nodes} DOM nodes`);
      assert.ok(usedSize < MAX_HEAP_BYTES);
      assert.ok(nodes < 50_000, "removed rows leave nodes behind");
      assert.equal(await tab.locator("td.value").count(), 500);
    }));
}
