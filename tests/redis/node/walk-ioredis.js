// ioredis on a node. usage: walk-ioredis.js PORT PASSWORD
import assert from "node:assert/strict";
import { Redis } from "ioredis";

const [port, password] = process.argv.slice(2);
const store = new Redis({ port: Number(port), password });

assert.equal(await store.set("io", "value", "EX", 100), "OK");
assert.equal(await store.get("io"), "value");
const left = await store.ttl("io");
assert.ok(left > 0 && left <= 100);

await store.del("io-count");
const answers = await store.pipeline().incr("io-count").incrby("io-count", 41).exec();
assert.deepEqual(answers, [[null, 1], [null, 42]]);
assert.deepEqual(await store.multi().set("io-a", "1").get("io-a").exec(), [[null, "OK"], [null, "1"]]);

const names = new Set(Array.from({ length: 100 }, (_, number) => `io-scan-${number}`));
await store.mset(...[...names].flatMap((name) => [name, "x"]));
const found = new Set();
for await (const keys of store.scanStream({ match: "io-scan-*", count: 7 })) {
  for (const key of keys) found.add(key);
}
assert.deepEqual(found, names);
assert.equal(await store.del(...names), 100);

const listener = store.duplicate();
const heard = new Promise((resolve) => { listener.on("message", (_, message) => resolve(message)); });
await listener.subscribe("io-news");
assert.equal(await store.publish("io-news", "hello"), 1);
assert.equal(await heard, "hello");
await listener.quit();
await store.quit();

const stranger = new Redis({ port: Number(port), password: "wrong", retryStrategy: null, lazyConnect: true });
stranger.on("error", () => {});
await assert.rejects(stranger.connect().then(() => stranger.ping()));
stranger.disconnect();
