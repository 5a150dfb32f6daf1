// Whatever clients wrote stays text.

import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, expectTexts, see, visit, withTab } from "./browser.mjs";

/** @import { Page as Tab } from "playwright-core" */
/** @import { Cluster } from "./cluster.mjs" */

export const MARKUP = `"'><u>x</u><script>alert(1)</script>&amp;`;
export const HOSTILE = `${MARKUP}\`\${1}\`/../?a=%2F#\u0001\u001b[31m\u202eé😀`;
const BROKEN = Buffer.from("3c753effc3", "hex");

/** @param {Cluster} cluster */
export function createHostileTopic(cluster) {
  const messages = [HOSTILE, BROKEN].map((it) => ({ key: it, value: it, headers: { [HOSTILE]: it } }));
  return cluster.createTopic("hostile", messages);
}

/** @param {Tab} tab */
async function assertNoNewElement(tab) {
  assert.equal(await tab.locator("body :is(u, script)").count(), 0, "text became an element");
}

/** @param {Tab} tab */
export async function recordsStayText(tab) {
  await visit(tab, "topics?name=hostile&from=oldest");
  await assertNoNewElement(tab);
  const hex = "hex 3c 75 3e ff c3";
  await expectTexts(tab.locator("td.key, td.value"), [HOSTILE, HOSTILE, hex, hex]);

  const fields = tab.locator("aside pre, section:has(h2:text('Headers')) :is(dt, dd)");
  await tab.locator("td.value").first().click();
  await expectTexts(fields, [HOSTILE, HOSTILE, HOSTILE, HOSTILE]);
  await assertNoNewElement(tab);
  await tab.keyboard.press("j");
  const dump = "0000  3c 75 3e ff c3           <u>..";
  await expectTexts(fields, [dump, dump, HOSTILE, hex]);
}

/** @param {Tab} tab @param {string} screen @param {string} selector */
async function assertShown(tab, screen, selector, text = HOSTILE) {
  await visit(tab, screen);
  await eventually(async () =>
    assert.ok(
      (await tab.locator(selector).allTextContents()).some((it) => it.includes(text)),
      screen,
    ),
  );
  await assertNoNewElement(tab);
}

/** @param {Cluster} cluster */
export async function testText({ url }) {
  await test("keys, values and headers stay text", () => withTab(url, recordsStayText));

  await test("names of groups, clients, transactions and racks stay text", () =>
    withTab(url, async (tab) => {
      const name = encodeURIComponent(HOSTILE);
      for (const screen of [
        "overview",
        "topics",
        "topics?name=hostile&tab=groups",
        "groups",
        "transactions",
      ]) {
        await assertShown(tab, screen, "td");
      }
      await assertShown(tab, "brokers", "td", MARKUP);
      await assertShown(tab, "traffic", "[data-title='Client id']");
      await assertShown(tab, "topics?name=hostile&open=0@0", "dt a");
      await assertShown(tab, `topics?name=hostile&filter=${name}`, "mark");
      await assertShown(tab, `groups?name=${name}`, "[data-title=Client]");
      await assertShown(tab, `groups?name=${name}&tab=members`, "[data-title=Client]");
      await assertShown(tab, `groups?name=${name}&tab=reset&topic=hostile`, "h1");
    }));

  // Brokers refuse such values for a topic, so the response is made up.
  await test("settings and errors stay text", () =>
    withTab(url, async (tab) => {
      const settings = [{ name: MARKUP, value: HOSTILE, source: "topic", documentation: MARKUP }];
      await tab.route("**/settings", (route) => route.fulfill({ json: { settings } }));
      await assertShown(tab, "topics?name=hostile&tab=settings", "code");
      await tab.route("**/api/shards", (route) => route.fulfill({ status: 403, json: { error: MARKUP } }));
      await tab.goto("/#/cores");
      await see(tab, MARKUP);
      await assertNoNewElement(tab);
    }));

  await test("a planted innerHTML is caught, with the content security policy and without", async () => {
    const planted = async (/** @type {Tab} */ tab) => {
      await tab.route("**/records/list.js", async (route) => {
        const response = await route.fetch();
        const body = (await response.text()).replace(
          /<td class="value">.*/,
          "<td .innerHTML=${record.value}></td>",
        );
        await route.fulfill({ response, body });
      });
      await tab.reload();
      await recordsStayText(tab);
    };
    await assert.rejects(withTab(url, planted), /TrustedHTML/);
    await assert.rejects(withTab(url, planted, { bypassCSP: true }), /text became an element/);
  });
}
