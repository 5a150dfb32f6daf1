// Tabs that fail their test on any error, dialog, or request to another origin.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { chromium } from "playwright-core";
import { defer } from "./cluster.mjs";

/** @import { Browser, BrowserContextOptions, Locator, Page as Tab } from "playwright-core" */

const TIMEOUT_MS = 60_000;

/** @type {Browser | undefined} */
let browser;

/**
 * @param {string} url The address that the console printed.
 * @param {(tab: Tab) => Promise<unknown>} use
 * @param {BrowserContextOptions} options
 */
export async function withTab(url, use, options = {}) {
  if (!browser) {
    const args = ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
    defer(() => browser?.close());
  }
  const { origin } = new URL(url);
  const context = await browser.newContext({
    baseURL: origin,
    viewport: { width: 1280, height: 800 },
    permissions: ["clipboard-read", "clipboard-write"],
    ...options,
  });
  try {
    context.setDefaultTimeout(TIMEOUT_MS);
    const tab = await context.newPage();
    const fault = new Promise((_, reject) => {
      const fail = (/** @type {string} */ what) => reject(new Error(`${what} at ${tab.url()}`));
      tab.on("pageerror", (error) => fail(error.message));
      tab.on("dialog", () => fail("a dialog"));
      tab.on("request", (it) => new URL(it.url()).origin === origin || fail(`a request to ${it.url()}`));
      // The page itself reports failures of the API.
      tab.on(
        "console",
        (it) => it.type() === "error" && !it.location().url.includes("/api/") && fail(it.text()),
      );
    });
    await Promise.race([fault, tab.goto(url).then(() => use(tab))]);
  } finally {
    await context.close();
  }
}

/**
 * Goes to a screen, and waits until it has loaded without an error.
 * @param {Tab} tab
 * @param {string} screen
 */
export async function visit(tab, screen) {
  await tab.goto(`/#/${screen}`);
  await tab.evaluate(() => new Promise(requestAnimationFrame));
  await tab.locator("h1").waitFor();
  await expectTexts(tab.locator("[aria-busy=true], [role=alert]"), []);
}

/**
 * Retries until `check` passes.
 * @param {() => Promise<unknown>} check
 */
export async function eventually(check) {
  for (const deadline = Date.now() + TIMEOUT_MS; Date.now() < deadline; await setTimeout(100)) {
    const [{ status }] = await Promise.allSettled([check()]);
    if (status === "fulfilled") return;
  }
  await check();
}

/** @param {Locator} elements @param {string[]} expected */
export const expectTexts = (elements, expected) =>
  eventually(async () => assert.deepEqual(await elements.allTextContents(), expected));

/** @param {Tab} tab @param {string | RegExp} text */
export const see = (tab, text) => tab.getByText(text).first().waitFor();

/** @param {Tab} tab @param {string} name */
export const press = (tab, name) => tab.getByRole("button", { name, exact: true }).first().click();
