// Uses packages for Redis against the servers with the given addresses: one is a server, several are a cluster.
const assert = require("node:assert/strict");
const { createKeyv, createCluster: createKeyvCluster } = require("@keyv/redis");
const { RedisStore } = require("connect-redis");
const IoRedis = require("ioredis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { createClient, createCluster } = require("redis");
const Redlock = require("redlock");

const urls = process.argv[2].split(",").map((address) => `redis://${address}`);
const isCluster = urls.length > 1;
const rootNodes = urls.map((url) => ({ url }));
const ioRedis = (database) => (isCluster ? new IoRedis.Cluster(urls) : new IoRedis(`${urls[0]}/${database}`));

async function useRedlock() {
  const redlock = new Redlock([ioRedis(7)], { retryCount: 0 });
  const lock = await redlock.lock(["{job}1", "{job}2"], 600_000);
  await assert.rejects(redlock.lock("{job}2", 600_000), Redlock.LockError);
  await lock.extend(900_000);
  await lock.unlock();
  await (await redlock.lock("{job}2", 600_000)).unlock();
}

async function useRateLimiterFlexible() {
  const limiter = new RateLimiterRedis({ storeClient: ioRedis(8), points: 2, duration: 600 });
  assert.equal((await limiter.consume("ada", 2)).remainingPoints, 0);
  await assert.rejects(limiter.consume("ada"), (refusal) => refusal.msBeforeNext > 0);
  assert.equal((await limiter.get("ada")).consumedPoints, 3);
  await limiter.set("ada", 1, 600);
  assert.equal((await limiter.consume("ada")).consumedPoints, 2);
  assert.ok(await limiter.delete("ada"));
}

async function useConnectRedis() {
  const client = isCluster ? createCluster({ rootNodes }) : createClient({ url: `${urls[0]}/9` });
  await client.connect();
  const store = new RedisStore({ client });
  for (const name of ["ada", "bob"]) await store.set(name, { cookie: {}, name });
  await store.touch("ada", { cookie: {} });
  assert.equal((await store.get("ada")).name, "ada");
  await store.destroy("bob");
  assert.deepEqual(await store.ids(), ["ada"]);
  await store.clear();
  assert.equal(await store.length(), 0);
}

async function useKeyv() {
  const server = isCluster ? createKeyvCluster({ rootNodes }) : `${urls[0]}/10`;
  const keyv = createKeyv(server, { namespace: "users", throwOnErrors: true });
  await keyv.set("ada", { age: 36 }, 600_000);
  await keyv.setMany([{ key: "bob", value: 1 }, { key: "eve", value: 2 }]);
  assert.deepEqual(await keyv.get(["ada", "bob", "eve"]), [{ age: 36 }, 1, 2]);
  assert.ok(await keyv.deleteMany(["bob"]));
  assert.deepEqual(await keyv.hasMany(["ada", "bob"]), [true, false]);
  await keyv.clear();
  assert.deepEqual(await keyv.hasMany(["ada", "eve"]), [false, false]);
}

// These clients reconnect without end.
setTimeout(() => assert.fail("not done after two minutes"), 120_000);
useRedlock().then(useRateLimiterFlexible).then(useConnectRedis).then(useKeyv).then(() => process.exit());
