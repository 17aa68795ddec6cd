// Uses the console of three brokers in Chromium, behind a proxy that adds a path prefix.
// browser.rs starts the brokers, and passes their addresses and process ids as JSON.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { statfsSync } from "node:fs";
import http from "node:http";
import {
  browser,
  click,
  dialog,
  failures,
  follow,
  HOSTILE,
  page,
  see,
  setup,
  submit,
} from "./page.mjs";

const PREFIX = "/behind/a/proxy";
const VALUE = `{"id":12345678901234567890123,"note":${JSON.stringify(HOSTILE)}}`;

function synod(words, input = "") {
  const env = { SYNOD_BROKERS: setup.kafka, SYNOD_PROFILES: "/dev/null" };
  return execFileSync(setup.synod, words, { env, input, encoding: "utf8" });
}

const proxy = http.createServer((request, response) => {
  const { method, headers, url } = request;
  if (!url.startsWith(`${PREFIX}/`)) {
    failures.push(`a link leaves the prefix: ${url}`);
    return response.writeHead(404).end();
  }
  const target = `http://${setup.http}${url.slice(PREFIX.length)}`;
  const forwarded = http.request(target, { method, headers, agent: false }, (reply) => {
    reply.pipe(response.writeHead(reply.statusCode, reply.headers));
  });
  response.on("close", () => forwarded.destroy());
  request.pipe(forwarded.on("error", () => response.destroy()));
});
await once(proxy.listen(0, "127.0.0.1"), "listening");
const root = `http://127.0.0.1:${proxy.address().port}${PREFIX}/console`;

async function logInThroughASharedLink() {
  for (const user of ["admin", HOSTILE]) {
    synod(["user", "create", user, "--new-password-file", setup.passwordFile]);
  }
  await page.goto(root);
  await see("Log in", "h1");
  await page.goto(`${root}/topics?sort=-partitions`);
  await submit("main", { user: HOSTILE, password: "wrong" }, "Log in");
  await see("password is wrong");
  assert.equal(await page.inputValue("[name=user]"), HOSTILE);
  await submit("main", { user: "admin", password: setup.password }, "Log in");
  await page.waitForURL(`${root}/topics?sort=-partitions`);
}

async function createProduceAndFind() {
  await dialog("Create topic", { name: "orders", partitions: "3", replicas: "3" }, "Create");
  await see("synod topic create orders --partitions 3");
  synod(["produce", "orders"], "first\nsecond\nthird\n");
  const record = { key: HOSTILE, value: VALUE, headers: `<i>=${HOSTILE}` };
  await dialog("Produce a record", record, "Produce");
  await see("synod produce");
  await page.goto(`${root}/topic?name=orders`);
  await submit("form.search", { contains: "onerror" }, "Search");
  await see("1 found in 4");
  await page.keyboard.press("j");
  await page.keyboard.press("Enter");
  await see('"id": 12345678901234567890123');
  await see(HOSTILE);
  await page.goto(`${root}/topic?name=orders&follow=true`);
  await see("Waiting for new records");
  synod(["produce", "orders"], "<b class=injected>live\n");
  await see("<b class=injected>live", "table.records");
}

async function resetAGroup() {
  synod(["group", "reset", HOSTILE, "--topic", "orders", "--to-latest"]);
  const lag = () => {
    const [{ partitions }] = JSON.parse(synod(["group", "describe", HOSTILE, "--json"]));
    return partitions.reduce((sum, partition) => sum + partition.lag, 0);
  };
  await page.keyboard.type("gg");
  await follow(HOSTILE);
  await dialog("Reset offsets", {}, "Preview");
  await see("synod group reset '<img");
  assert.equal(lag(), 0, "a preview changes nothing");
  await page.getByRole("button", { name: "Reset offsets", exact: true }).dblclick();
  await see("Reset offsets: done");
  assert.equal(lag(), 5);
}

async function workWithATopic() {
  const filler = Array.from({ length: 100 }, (_, index) => index);
  synod(
    ["produce", "orders"],
    `{"filler":[${filler}],${JSON.stringify(HOSTILE)}:"M\\u00fcller"}\n`,
  );
  await page.goto(`${root}/topic?name=orders`);
  await see(/Records\s*6/, "#topic-summary");
  await page.locator("[name=contains]").pressSequentially("Müller");
  await see("Müller", ".records mark");
  assert.equal(await page.locator(":focus").inputValue(), "Müller");
  await page.locator("[data-expand]").click();
  await see(JSON.stringify(HOSTILE), ".json .key");
  assert.ok(await page.locator(".json").evaluate((it) => it.scrollTop > 0), "the match is in view");
  await page.locator(".json summary", { hasText: "filler" }).click();
  await page.locator(".json .literal").first().waitFor({ state: "hidden" });
  await follow("Consumers");
  await see(HOSTILE, "#consumers");
  await page.goto(`${root}/topic-acls?name=orders`);
  await see(HOSTILE, "tbody");
  await follow("Topics");
  await dialog("Create topic", { name: HOSTILE }, "Create");
  await see("onerror", ":popover-open [role=alert]");
  assert.equal(await page.inputValue(":popover-open [name=name]"), HOSTILE);
  await page.goto(`${root}/settings`);
  await page.locator("[name=q]").fill(HOSTILE);
  await see("No matches");
  synod(["queue", "create", `q${HOSTILE}`, "--topic", "jobs", "--no-dead-letters"]);
  synod(["produce", "jobs", "--json"], JSON.stringify({ value: "", timestamp: Date.now() - 1e6 }));
  await follow("Overview");
  await see(`${HOSTILE}: 1 job waiting`, "#attention");
}

async function nothingIsOffTheScreen() {
  const links = [
    "./",
    "topic?name=orders",
    "groups",
    "queues",
    `queue?id=${encodeURIComponent(`q${HOSTILE}`)}`,
    `queue-jobs?id=${encodeURIComponent(`q${HOSTILE}`)}`,
    "connections",
    "settings",
    "broker?id=1",
  ];
  for (const width of [390, 1280, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    for (const link of links) {
      await page.goto(`${root}/${link}`);
      if (width === 390) await click("Menu");
      await see("HTTP API", ".sidebar a");
      await see("", "td");
      const outside = (all) =>
        all.filter((it) => it.getBoundingClientRect().right > innerWidth).map((it) => it.outerHTML);
      assert.deepEqual(await page.locator("td, nav a, .button").evaluateAll(outside), [], link);
    }
  }
  await follow("Overview");
}

async function visitEverySection() {
  synod(["topic", "create", "salaries", "--partitions", "1", "--replicas", "1"]);
  synod(["acl", "allow", HOSTILE, "--consumer", "--topic", "orders", "--group", HOSTILE]);
  synod(["quota", "set", "--for-client", HOSTILE, "producer_byte_rate=1000000"]);
  const links = await page
    .locator("nav.sidebar a[data-key]")
    .evaluateAll((all) => all.map((a) => a.href));
  assert.ok(links.length > 10);
  for (const link of links) {
    assert.equal((await page.goto(link)).status(), 200, link);
    await see(/(groups|users|acls|quotas)$/.test(link) ? HOSTILE : "");
  }
  const missing = await page.goto(`${root}/no/such/page?${encodeURIComponent(HOSTILE)}`);
  assert.equal(missing.status(), 404);
  await click("Theme");
  await follow("Overview");
  await see("Overview", "html[data-theme=dark] h1");
}

async function watchAFailover() {
  const partitions = JSON.parse(synod(["cluster", "paxos", "orders", "--json"]));
  const { broker, partition } = partitions.find((it) => it.role === "leader" && it.broker !== 1);
  const row = `tr[data-partition="orders-${partition}"]`;
  // The brokers' data is beside this file, on a disk that may be nearly full.
  const disk = statfsSync(setup.passwordFile);
  await see(disk.bavail / disk.blocks < 0.06 ? " free of " : "Healthy: 3 brokers");
  await see(/leader.*lag 0/, `${row} [data-broker="${broker}"]`);
  await page.evaluate(() => document.body.classList.add("same-page"));
  process.kill(setup.processIds[broker - 1], "SIGKILL");
  await see("down", `${row} [data-broker="${broker}"]`);
  await see("leader", `${row} td:not([data-broker="${broker}"])`);
  await see(
    new RegExp(`Failover from broker ${broker}.*stopped responding.*pause \\d`),
    "#timeline li",
  );
  await see(`broker ${broker}: unreachable`, "body.same-page #health");
  return broker;
}

/** Returns a function that confirms the preview, with a double click, after the cluster changed. */
async function previewASkip() {
  synod(["topic", "create", "late", "--partitions", "3", "--replicas", "3"]);
  synod(["produce", "late"], "a\nb\nc\nd\n");
  synod(["group", "reset", "skipper", "--topic", "late", "--to-earliest"]);
  await page.goto(`${root}/group?id=skipper`);
  await click("Reset offsets");
  await page.selectOption(":popover-open [name=target]", "to-latest");
  await submit(":popover-open", {}, "Preview");
  await see("skips 4 records");
  const form = await page.locator("main form[method=post]").evaluate((it) => it.outerHTML);
  await follow("Overview");
  return async () => {
    synod(["produce", "late"], "later\n".repeat(500));
    await page.goto(`${root}/groups`);
    await page.locator("main").evaluate((main, html) => {
      main.innerHTML = html;
    }, form);
    await page.getByRole("button", { name: "Reset offsets", exact: true }).dblclick();
    await see("Reset offsets: done");
    await see(/Record lag\s*500/);
  };
}

async function logInAsAUserWithOneTopic() {
  await click("Log out");
  await page.goto(`${root}/topics`);
  await submit("main", { user: HOSTILE, password: setup.password }, "Log in");
  await see(HOSTILE, ".account");
  assert.deepEqual(await page.locator("main tbody tr td:first-child").allInnerTexts(), ["orders"]);
  await follow("orders");
  await see("second", "table.records");
  await dialog("Produce a record", { value: "denied" }, "Produce");
  await see("AUTHORIZATION_FAILED");
  assert.equal((await page.goto(`${root}/topic?name=salaries`)).status(), 403);
  await follow("Overview");
  await see("orders-0", "#grid");
  assert.doesNotMatch(await page.innerText("main"), /nothing can be written/);
  await see("need the permission Describe");
  assert.doesNotMatch(await page.innerText("main"), /salaries/);
}

async function loseTheMajority(killed) {
  await click("Log out");
  process.kill(setup.processIds[4 - killed], "SIGKILL");
  await submit("main", { user: "admin", password: setup.password }, "Log in");
  await see("Unhealthy: 2 of 3 brokers are gone", "#health");
  await see("orders-0", "#grid");
  await see(`Broker ${killed} is down`, "#timeline");
}

try {
  await logInThroughASharedLink();
  await createProduceAndFind();
  await resetAGroup();
  await visitEverySection();
  await workWithATopic();
  await nothingIsOffTheScreen();
  const confirmTheSkip = await previewASkip();
  const killed = await watchAFailover();
  await confirmTheSkip();
  await logInAsAUserWithOneTopic();
  await loseTheMajority(killed);
  assert.deepEqual(failures, []);
} catch (error) {
  console.error(`The page ${page.url()} shows:\n${await page.innerText("body")}`);
  throw error;
} finally {
  await browser.close();
  proxy.closeAllConnections();
  proxy.close();
}
