// BullMQ. usage: bullmq.js [work]

import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { FlowProducer, Queue, Worker } from "bullmq";

const { hostname, port, pathname } = new URL(process.env.QUEUE);
const connection = { host: hostname, port: Number(port), db: Number(pathname.slice(1)), maxRetriesPerRequest: null };
const note = (file, job) => appendFileSync(`${process.env.NOTES}/${file}`, `${job}\n`);
// Connections that end are said here, and made again.
const ignore = () => {};

if (process.argv[2] === "work") {
  new Worker("jobs", async (job) => note("ran", job.data), { connection, concurrency: 2 }).on("error", ignore);
} else {
  const queue = new Queue("jobs", { connection }).on("error", ignore);
  const flows = new FlowProducer({ connection }).on("error", ignore);
  // What had no answer is sent again: by its name a job is known then.
  const named = (data) => ({ name: "job", queueName: "jobs", data, opts: { jobId: `job-${data}` } });
  let over = false;
  process.stdin.resume().on("end", () => (over = true));
  for (let job = 1; !over; job++) {
    await sleep(100);
    // Every tenth job waits for others.
    const parts = job % 10 ? [] : [`${job}a`, `${job}b`];
    const { name, data, opts } = named(job);
    const added = parts.length ? flows.add({ ...named(job), children: parts.map(named) }) : queue.add(name, data, opts);
    await added.then(
      () => [...parts, job].forEach((taken) => note("taken", taken)),
      (error) => note("unsure", `${job} ${error}`),
    );
  }
  process.exit();
}
