// Paging, searching, and the open record.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { eventually, expectTexts, press, see, visit, withTab } from "./browser.mjs";

/** @param {number} start @param {number} end */
const range = (start, end) => Array.from({ length: end - start }, (_, index) => String(start + index));

/** @param {import("./cluster.mjs").Cluster} cluster */
export async function testRecords({ url, createTopic }) {
  const yesterday = new Date(Date.now() - 86_400_000).toISOString().slice(0, 10);
  const minutes = range(0, 650).map((n) => ({
    key: `k${Number(n) % 100}`,
    value: `{"at":{"minute":${n}}}`,
    headers: { digits: String(n.length) },
    timestamp: String(Date.parse(yesterday) + Number(n) * 60_000),
  }));
  await createTopic("minutes", minutes);
  const large = "0123456789".repeat(90_000);
  const values = [
    '{"id":9007199254740993,"id":1.10,"e":[]}',
    Buffer.from("8000000000000001", "hex"),
    null,
    large,
    "\0\0\0A",
  ];
  await createTopic(
    "values",
    values.map((value) => ({ value })),
  );

  await test("pages follow each other, and a tab keeps 500 rows", () =>
    withTab(url, async (tab) => {
      await visit(tab, "topics?name=minutes&from=oldest");
      for (const end of [200, 300, 400, 500, 600, 650]) {
        await press(tab, "Newer");
        await expectTexts(tab.locator("td.offset"), range(Math.max(0, end - 500), end));
      }
    }));

  await test("a typed time is in the chosen zone, and in UTC in the link", () =>
    withTab(
      url,
      async (tab) => {
        const first = tab.locator("td.time").first();
        await visit(tab, "topics?name=minutes");
        await press(tab, "Time");
        await tab.locator("input:focus").waitFor();
        await tab.keyboard.type(`${yesterday} 14:00`);
        await tab.keyboard.press("Enter");
        await expectTexts(first, [`${yesterday} 14:00:00.000`]);
        assert.match(decodeURIComponent(tab.url()), /T05:00:00.000Z/);
        await press(tab, "UTC");
        await expectTexts(first, [`${yesterday} 05:00:00.000`]);
        assert.equal(await tab.getByLabel("Date and time").inputValue(), `${yesterday} 05:00:00`);
        await tab.getByLabel("Direction").selectOption("backward");
        await expectTexts(first, [`${yesterday} 04:59:00.000`]);
      },
      { timezoneId: "Asia/Tokyo" },
    ));

  await test("all terms of a search must match", () =>
    withTab(url, async (tab) => {
      await visit(tab, "topics?name=minutes");
      const searches = {
        "json:at.minute = 17": ["17"],
        "at.minute > 648": ["649"],
        "key:k7 header:digits=1": ["7"],
        'MINUTE":64 key:k41': ["641"],
      };
      for (const [typed, offsets] of Object.entries(searches)) {
        await tab.getByLabel("Search records").fill(typed);
        await tab.keyboard.press("Enter");
        await expectTexts(tab.locator("td.offset"), offsets);
      }
      await tab.getByLabel("Search records").fill("at.minute => 648");
      await tab.keyboard.press("Enter");
      await tab.getByText("Only the exact text").waitFor();
    }));

  await test("numbers beyond 2^53 are exact", () =>
    withTab(url, async (tab) => {
      await visit(tab, "topics?name=values&open=0@0");
      await expectTexts(tab.locator("pre.value"), [
        '{\n  "id": 9007199254740993,\n  "id": 1.10,\n  "e": []\n}',
      ]);
      await visit(tab, "topics?name=values&open=0@1");
      await press(tab, "Number");
      await see(tab, "-9223372036854775807");
      await see(tab, "hex 00 00 00 41");
    }));

  await createTopic("limits", [{ value: `${"a\r\n".repeat(200)}\u202e`, headers: { large } }]);
  await test("a truncated header, and the last of many control characters, are marked", () =>
    withTab(url, async (tab) => {
      await visit(tab, "topics?name=limits&open=0@0");
      await see(tab, "… truncated");
      await see(tab, "\\u{202e}");
    }));

  await test("a large value is shown in part, but copied and downloaded whole", () =>
    withTab(url, async (tab) => {
      await visit(tab, "topics?name=values&open=0@3");
      await see(tab, "The first 64 kB are shown");
      await press(tab, "Copy value");
      await eventually(async () =>
        assert.ok((await tab.evaluate(() => navigator.clipboard.readText())) === large),
      );
      const [download] = await Promise.all([tab.waitForEvent("download"), press(tab, "Download")]);
      assert.ok((await readFile(await download.path(), "utf8")) === large);
    }));
}
