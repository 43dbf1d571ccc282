// node-redis on a node. usage: walk-redis.js PORT PASSWORD
import assert from "node:assert/strict";
import { createClient } from "redis";

const [port, password] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;

const store = createClient({ url, password });
store.on("error", (error) => { throw error; });
await store.connect();

await store.set("js", "value", { expiration: { type: "EX", value: 100 } });
assert.equal(await store.get("js"), "value");
const left = await store.ttl("js");
assert.ok(left > 0 && left <= 100);
assert.equal(await store.get("js-nothing"), null);

await store.del("js-count");
// Calls of one moment travel as a pipeline.
assert.deepEqual(await Promise.all([store.incr("js-count"), store.incrBy("js-count", 41)]), [1, 42]);
assert.deepEqual(await store.multi().set("js-a", "1").get("js-a").exec(), ["OK", "1"]);

const names = new Set(Array.from({ length: 100 }, (_, number) => `js-scan-${number}`));
await store.mSet([...names].map((name) => [name, "x"]));
const found = new Set();
for await (const keys of store.scanIterator({ MATCH: "js-scan-*", COUNT: 7 })) {
  for (const key of keys) found.add(key);
}
assert.deepEqual(found, names);
assert.equal(await store.del([...names]), 100);

const listener = store.duplicate();
await listener.connect();
const heard = new Promise((resolve) => { listener.subscribe("js-news", resolve).then(() => store.publish("js-news", "hello")); });
assert.equal(await heard, "hello");
await listener.close();
await store.close();

const stranger = createClient({ url, password: "wrong", socket: { reconnectStrategy: false } });
stranger.on("error", () => {});
await assert.rejects(stranger.connect(), /WRONGPASS/);
