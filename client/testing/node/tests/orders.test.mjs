// Examples of the package, with kafkajs.

import assert from "node:assert/strict";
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
    await synod.rejectCommit();
    const { brokers, pending } = await synod.status();
    const states = brokers.map((broker) => `${broker.state} ${broker.latency_ms}`);
    assert.deepEqual(states, ["killed 0", "paused 0", "isolated 7"]);
    assert.deepEqual(pending, ["reject-commit"]);
    await synod.heal();
    await synod.reset();
    await assert.rejects(synod.kill(4), /there is no broker 4/);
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
