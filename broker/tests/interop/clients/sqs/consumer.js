// Runs ./job for each message of the queue `node`, until SIGTERM.
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { Consumer } = require("sqs-consumer");

const consumer = Consumer.create({
  queueUrl: `${process.env.SQS_ENDPOINTS}/000000000000/node`,
  visibilityTimeout: 15,
  heartbeatInterval: 2,
  handleMessage: async (message) => {
    const job = spawn("sh", ["job"]);
    job.stdin.end(message.Body);
    await once(job, "exit");
    return message;
  },
});
consumer.on("error", (error) => console.error(error));
process.on("SIGTERM", () => consumer.stop());
consumer.start();
