// Examples of the package, with kafkajs.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import test from "node:test";
import { Kafka, logLevel } from "kafkajs";
import { start, withCluster } from "synod-broker";

test("a lost response makes a producer without idempotence write twice", () =>
  withCluster({}, async (synod) => {
    const kafka = new Kafka({ brokers: synod.brokers, logLevel: logLevel.NOTHING });
    const producer = kafka.producer();
    await producer.connect();
    await synod.dropResponse("produce");
    const [sent] = await producer.send({ topic: "orders", messages: [{ value: "apples" }] });
    await producer.disconnect();
    assert.equal(sent.baseOffset, "1");
  }));

test("each method reaches its action", () =>
  withCluster({ brokers: 3, settings: { num_partitions: "2" } }, async (synod) => {
    const topic = "__consumer_offsets";
    assert.equal(await synod.moveLeader(topic, 0, { to: 2 }), 2);
    assert.equal(await synod.leader(topic), 2);
    await synod.makeDue();
    await synod.restart(1);
    await synod.pause(1);
    await synod.resume(1);
    await synod.kill(1);
    await synod.pause(2);
    await synod.isolate(3, { keepClients: true });
    await synod.latency(7, { broker: 3 });
    await synod.rejectCommit("billing");
    await synod.fail("fetch", "NOT_LEADER_OR_FOLLOWER", { topic: "orders" });
    const { brokers, pending } = await synod.status();
    const states = brokers.map((broker) => `${broker.state} ${broker.latency_ms}`);
    assert.deepEqual(states, ["killed 0", "paused 0", "isolated 7"]);
    assert.deepEqual(pending, ["reject-commit", "fail-fetch"]);
    await synod.heal();
    await synod.reset();
    await assert.rejects(synod.kill(4), /there is no broker 4/);
  }));

test("the secured service of the manual runs from its own file", () =>
  withCluster({ apply: process.env.SYNOD_TEST_SERVICE, sasl: true, tls: true }, async (synod) => {
    const send = async (username) => {
      const producer = new Kafka({
        brokers: synod.brokers,
        ssl: { ca: readFileSync(synod.caFile) },
        sasl: { mechanism: "scram-sha-256", username, password: `${username}-test-password` },
        logLevel: logLevel.NOTHING,
      }).producer();
      await producer.connect();
      const messages = [{ value: Buffer.from("\0\0\0\0\x01\x0capples") }];
      await producer.send({ topic: "orders", messages }).finally(() => producer.disconnect());
    };
    await assert.rejects(send("mailer"), /Not authorized/);
    await send("shop");
    await synod.waitForRecords("orders", 1);
    await assert.rejects(synod.waitForGroup("billing", { timeoutMs: 200 }), /has not caught up/);
  }));

test("a failed startup names its cause", () =>
  assert.rejects(start({ apply: "absent.toml" }), /absent\.toml/));

test("a failed test shows the log", async (context) => {
  const printed = context.mock.method(console, "error", () => {});
  const failing = withCluster({}, async (synod) => {
    await synod.kill(1);
    throw new Error("expected");
  });
  await assert.rejects(failing, /expected/);
  assert.match(printed.mock.calls[0].arguments[0], /kill broker=1/);
});
