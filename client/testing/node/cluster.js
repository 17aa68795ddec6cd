// A throwaway Synod cluster for tests, with faults on request. It runs `synod dev`.

const { spawn } = require("node:child_process");
const { existsSync } = require("node:fs");
const { join } = require("node:path");
const { createInterface } = require("node:readline");

/** @typedef {import("./types").Status & {leader: number}} Outcome */

function binary() {
  const bundled = join(__dirname, "bin", "synod");
  return process.env.SYNOD_BINARY || (existsSync(bundled) ? bundled : "synod");
}

/** @type {typeof import("./types").start} */
async function start({ brokers, apply, settings = {}, sasl, tls, flags: own = [] } = {}) {
  const flags = Object.entries(settings).map(([key, value]) => `--set=${key}=${value}`);
  if (brokers !== undefined) flags.push(`--brokers=${brokers}`);
  if (apply !== undefined) flags.push(`--apply=${apply}`);
  if (sasl) flags.push("--sasl");
  if (tls) flags.push("--tls");
  flags.push(...own);
  const child = spawn(binary(), ["dev", "--json", ...flags], { stdio: ["ignore", "pipe", "pipe"] });
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text) => {
    log += text;
  });
  const closed = new Promise((resolve) => child.on("close", resolve));
  /** @type {string} */
  const line = await new Promise((resolve, reject) => {
    createInterface(child.stdout).once("line", resolve);
    child.on("error", (error) => reject(new Error(`${error.message}; set SYNOD_BINARY`)));
    closed.then(() => reject(new Error(`the cluster has not started:\n${log}`)));
  });
  const addresses = JSON.parse(line);

  /** @type {(action: string, body?: object) => Promise<Outcome>} */
  const call = async (action, body = {}) => {
    const response = await fetch(`${addresses.control}/${action}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(body),
    });
    const outcome = JSON.parse(await response.text());
    if (!response.ok) throw new Error(`${action}: ${outcome.error}`);
    return outcome;
  };

  return {
    brokers: addresses.brokers.split(","),
    registry: addresses.registry,
    sqs: addresses.sqs,
    kv: addresses.kv,
    http: addresses.http,
    user: addresses.user,
    password: addresses.password,
    caFile: addresses.ca_file,
    env: addresses.env,
    log: () => log,
    close: async () => {
      child.kill();
      await closed;
    },
    status: () => call("status"),
    leader: async (topic, partition) => (await call("leader", { topic, partition })).leader,
    kill: (broker) => call("kill", { broker }),
    restart: (broker) => call("restart", { broker }),
    pause: (broker) => call("pause", { broker }),
    resume: (broker) => call("resume", { broker }),
    isolate: (broker, { keepClients } = {}) =>
      call("isolate", { broker, keep_clients: keepClients }),
    moveLeader: async (topic, partition, { to } = {}) =>
      (await call("move-leader", { topic, partition, to })).leader,
    latency: (ms, { broker } = {}) => call("latency", { ms, broker }),
    dropResponse: (request, { operation } = {}) => call("drop-response", { request, operation }),
    fail: (request, error, options) => call("fail", { request, error, ...options }),
    rejectCommit: (group) => call("reject-commit", { group }),
    makeDue: () => call("make-due"),
    waitForRecords: (topic, count, { timeoutMs } = {}) =>
      call("wait-for-records", { topic, count, timeout_ms: timeoutMs }),
    waitForGroup: (group, { timeoutMs } = {}) =>
      call("wait-for-group", { group, timeout_ms: timeoutMs }),
    heal: () => call("heal"),
    reset: () => call("reset"),
  };
}

/** @type {typeof import("./types").withCluster} */
async function withCluster(options, test) {
  const synod = await start(options);
  try {
    return await test(synod);
  } catch (error) {
    // The log is complete only now.
    await synod.close();
    console.error(`Log of Synod:\n${synod.log()}`);
    throw error;
  } finally {
    await synod.close();
  }
}

module.exports = { start, withCluster };
