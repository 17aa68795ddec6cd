// Opens previews in tabs of Chromium, and confirms them later with a double click. previews.rs
// sends each step as a line of JSON, and gets an empty line when the tab shows the expected text.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { browser, failures, setup } from "./page.mjs";

const context = await browser.newContext();
context.setDefaultTimeout(60_000);
const tabs = new Map();

const button = (scope, name) => scope.getByRole("button", { name, exact: true }).first();

async function preview(tab, { link, buttons, fields }) {
  tab.on("pageerror", (error) => failures.push(`${tab.url()}: ${error}`));
  await tab.goto(`http://${setup.http}/console/${link}`);
  await button(tab, buttons[0]).click();
  const dialog = tab.locator(":popover-open");
  for (const [name, value] of fields) {
    const field = dialog.locator(`[name=${name}]`);
    const isChoice = await field.evaluate((it) => it.tagName === "SELECT");
    await (isChoice ? field.selectOption(value) : field.fill(value));
  }
  if (buttons.length > 1) await button(dialog, buttons[1]).click();
  await tab.locator("form[action^=confirm] .danger").waitFor();
}

let tab;
try {
  for await (const line of createInterface({ input: process.stdin })) {
    const step = JSON.parse(line);
    if (step.link) {
      tab = await context.newPage();
      tabs.set(step.name, tab);
      await preview(tab, step);
    } else {
      tab = tabs.get(step.name);
      await tab.locator("form[action^=confirm] .danger").dblclick();
    }
    await tab.locator("main").filter({ hasText: step.shows }).waitFor();
    if (!step.link) await tab.close();
    assert.deepEqual(failures, []);
    console.log();
  }
} catch (error) {
  console.error(`The page ${tab.url()} shows:\n${await tab.innerText("body")}`);
  throw error;
} finally {
  await browser.close();
}
