// Every screen, in every look, by keyboard, and when something is down.

import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, expectTexts, see, visit, withTab } from "./browser.mjs";

/** @import { Cluster } from "./cluster.mjs" */

/** The address of each screen, and something that it must show. */
const SCREENS = {
  overview: ["overview", "3 of 3"],
  brokers: ["brokers", "active controller"],
  topics: ["topics", "invoices"],
  records: ["topics?name=orders", "100 records, newest first"],
  search: ["topics?name=orders&from=2020-01-01T00:00:00Z&filter=paid", '"state":"paid"'],
  record: ["topics?name=orders&from=oldest&open=0@1", "has read it"],
  committed: ["topics?name=invoices&from=oldest&committed=true", "reached the last stable offset"],
  partitions: ["topics?name=orders&tab=partitions", "orders/5"],
  readers: ["topics?name=orders&tab=groups", "shipping"],
  settings: ["topics?name=orders&tab=settings", "cleanup.policy"],
  groups: ["groups", "growing since"],
  group: ["groups?name=billing", " ago"],
  members: ["groups?name=shipping&tab=members", "127.0.0.1"],
  reset: ["groups?name=billing&tab=reset&topic=orders", "30 records"],
  "share-group": ["groups?name=workers", "Oldest unfinished record"],
  "share-members": ["groups?name=workers&tab=members", "worker-2"],
  "share-reset": ["groups?name=workers&tab=reset&topic=jobs", "12 records"],
  transactions: ["transactions?hanging=true", "No transaction hangs"],
  cores: ["cores", "Broker 3, core 0"],
  traffic: ["traffic", "The busiest is client"],
};

/** @type {Record<string, import("playwright-core").BrowserContextOptions>} */
const LOOKS = {
  light: { colorScheme: "light" },
  dark: { colorScheme: "dark" },
  phone: { viewport: { width: 390, height: 800 }, hasTouch: true },
};

/** Runs in the page. */
function overflowing() {
  const boxes = [...document.querySelectorAll("html, main, aside, .table, .list")];
  return boxes.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.className || it.tagName);
}

/** Runs in the page: texts with a contrast below 4.5:1, as WCAG 2 defines it. */
function faintTexts() {
  const luminance = (/** @type {string} */ colour) => {
    const channels = (colour.match(/[\d.]+/g) ?? []).map(
      (it) => Number(it) / (colour.startsWith("rgb") ? 255 : 1),
    );
    const [r, g, b] = channels.map((it) => (it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  /** @param {Element} element @returns {string} */
  const ground = (element) => {
    const colour = getComputedStyle(element).backgroundColor;
    return colour.startsWith("rgba") && element.parentElement ? ground(element.parentElement) : colour;
  };
  const faint = [...document.querySelectorAll("body *")].filter((it) => {
    const ratio = (luminance(getComputedStyle(it).color) + 0.05) / (luminance(ground(it)) + 0.05);
    return it.textContent && Math.max(ratio, 1 / ratio) < 4.5;
  });
  return faint.map((it) => it.textContent);
}

/** @param {import("playwright-core").Page} tab @param {string} name */
async function assertReadable(tab, name) {
  if (process.env.SCREENSHOTS) await tab.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
  assert.deepEqual(
    { name, wide: await tab.evaluate(overflowing), faint: await tab.evaluate(faintTexts) },
    { name, wide: [], faint: [] },
  );
  assert.doesNotMatch(await tab.locator("main").innerText(), /undefined|NaN|\[object/);
}

/** @param {Cluster} cluster */
export async function testScreens({ url }) {
  for (const [look, options] of Object.entries(LOOKS)) {
    await test(`every screen fits and is readable: ${look}`, () =>
      withTab(
        url,
        async (tab) => {
          for (const [name, [screen, expected]] of Object.entries(SCREENS)) {
            await visit(tab, screen);
            await see(tab, expected);
            await assertReadable(tab, `${look}-${name}`);
          }
        },
        options,
      ));
  }

  await test("a share group has start offsets, and several members for a partition", () =>
    withTab(url, async (tab) => {
      const column = (/** @type {string} */ title) => tab.locator(`[data-title="${title}"]`);
      await visit(tab, "groups?find=workers");
      await expectTexts(column("Type"), ["share"]);
      await visit(tab, "groups?name=workers");
      await expectTexts(column("Members"), ["2"]);
      await expectTexts(column("Start offset"), ["12"]);
      await expectTexts(column("Lag"), ["38"]);
      await visit(tab, "groups?name=workers&tab=members");
      await expectTexts(column("Partitions"), ["1", "1"]);
      await expectTexts(column("Instance id"), []);
      await visit(tab, "groups?name=workers&tab=reset&topic=jobs&to=latest");
      await see(tab, "stop the group's 2 members");
      await expectTexts(column("Start offset"), ["12"]);
      await expectTexts(column("New offset"), ["50"]);
    }));

  await test("the keyboard leads from the overview to a record", () =>
    withTab(url, async (tab) => {
      await visit(tab, "overview");
      await tab.keyboard.type("3");
      await tab.getByLabel("Find a topic").waitFor();
      await tab.keyboard.type("/hosti");
      await see(tab, "1 matching topic");
      await tab.keyboard.press("Escape");
      await tab.keyboard.type("j\n");
      await see(tab, "2 records");
      await tab.keyboard.type("jjk\n");
      await see(tab, "hostile/0@1");
      await tab.keyboard.type("c");
      await eventually(async () =>
        assert.equal(await tab.evaluate(() => navigator.clipboard.readText()), "hostile/0@1"),
      );
      await tab.keyboard.press("Escape");
      await expectTexts(tab.locator("aside, tr:focus-within .offset"), ["1"]);
      await tab.keyboard.type("?");
      await see(tab, "Keyboard shortcuts");
    }));

  await test("links carry no token: a new tab gets it from an open one, or asks for it", async () => {
    await withTab(url, async (tab) => {
      assert.equal(new URL(tab.url()).hash, "#/overview");
      const second = await tab.context().newPage();
      await second.goto("/#/topics");
      await see(second, "invoices");
    });
    await withTab(new URL("#/topics", url).href, async (tab) => {
      await tab.getByLabel("Address with token").fill(url);
      await see(tab, "invoices");
    });
  });
}

/**
 * Leaves the cluster with a broker less.
 * @param {Cluster} cluster
 */
export async function testOutages(cluster) {
  await test("when the console stops, the page says since when its figures are old", async () => {
    const { url, stop } = await cluster.startConsole();
    await withTab(url, async (tab) => {
      await visit(tab, "topics");
      await stop();
      await see(tab, "Not updated since");
      await see(tab, "invoices");
    });
  });

  await test("a killed broker is a finding that leads to its replicas", () =>
    withTab(cluster.url, async (tab) => {
      const { id, pid } = cluster.brokers[1];
      process.kill(pid, "SIGKILL");
      await see(tab, "2 of 3");
      await assertReadable(tab, "outage-overview");
      await tab
        .locator(".finding", { hasText: `Broker ${id} at` })
        .getByRole("link")
        .first()
        .click();
      await see(tab, "Under-replicated partitions");
      await assertReadable(tab, "outage-brokers");
    }));
}
