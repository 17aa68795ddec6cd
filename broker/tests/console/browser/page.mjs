// A page in Chromium that reaches only loopback.

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const { chromium } = createRequire(import.meta.url)("playwright-core");
export const setup = JSON.parse(process.argv[2]);

export const HOSTILE = `<img class=injected src=x onerror=alert(1)></script>"'&amp;/../?#`;
export const failures = [];

export const browser = await chromium.launch({
  executablePath: setup.chromium,
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ],
});
export const page = await browser.newPage();
page.setDefaultTimeout(60_000);
page.on("pageerror", (error) => failures.push(`${page.url()}: ${error}`));
page.on("dialog", () => failures.push(`${page.url()}: a script opened a dialog`));
page.on("console", (message) => {
  if (message.text().includes("Content Security Policy")) failures.push(message.text());
});

/** Waits for a text, and checks that hostile text has not become markup. */
export async function see(text, selector = "main") {
  await page.locator(selector).filter({ hasText: text }).first().waitFor();
  assert.equal(await page.locator(".injected").count(), 0, page.url());
}

export const click = (name) => page.getByRole("button", { name, exact: true }).click();
export const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();

export async function submit(scope, fields, button) {
  for (const [name, value] of Object.entries(fields)) {
    await page.locator(`${scope} [name=${name}]`).fill(value);
  }
  await page.locator(scope).getByRole("button", { name: button, exact: true }).click();
}

export async function dialog(title, fields, button) {
  await click(title);
  await submit(":popover-open", fields, button);
}
