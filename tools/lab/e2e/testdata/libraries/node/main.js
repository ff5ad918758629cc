// Usage: node main.js ioredis|node-redis PORT PORT. Two instances of an application, one on each port.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import KeyvRedis from '@keyv/redis'
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter'
import { RedisStore } from 'connect-redis'
import Redis from 'ioredis'
import Keyv from 'keyv'
import limiters from 'rate-limiter-flexible'
import { BasicClientSideCache, createClient } from 'redis'
import Redlock from 'redlock'
import { Server } from 'socket.io'
import { io } from 'socket.io-client'

const [driver, ...ports] = process.argv.slice(2)
const urls = ports.map((port) => `redis://127.0.0.1:${port}`)
const connect = (url) => (driver === 'ioredis' ? new Redis(url) : createClient({ url }).connect())
const clients = await Promise.all(urls.map(connect))
const concurrently = (n, f) => Promise.all(Array.from({ length: n }, (_, i) => f(i % 2)))

async function lock() {
  const locks = clients.map((client) => new Redlock([client], { retryCount: -1, retryDelay: 10, retryJitter: 10 }))
  await concurrently(10, async (i) => {
    const held = await locks[i].acquire(['node:lock'], 600_000)
    await clients[i].set('node:guarded', Number(await clients[i].get('node:guarded')) + 1)
    await (await held.extend(600_000)).release()
  })
  assert.equal(await clients[0].get('node:guarded'), '10', 'safety violation: two held the lock')
}

async function limiter() {
  const options = { keyPrefix: driver, points: 10, duration: 600, useRedisPackage: driver === 'node-redis' }
  const limits = clients.map((storeClient) => new limiters.RateLimiterRedis({ storeClient, ...options }))
  const refused = (reason) => assert(reason instanceof limiters.RateLimiterRes, reason)
  const results = await concurrently(30, (i) => limits[i].consume('user').catch(refused))
  assert.equal(results.filter(Boolean).length, 10, 'safety violation: the limit did not hold')
  assert.equal((await limits[0].get('user')).consumedPoints, 30)
  await limits[0].block('other', 600)
  assert.equal(await limits[1].consume('other').catch(refused), undefined)
}

async function sessions() {
  const [a, b] = clients.map((client) => new RedisStore({ client }))
  const session = { cookie: {}, user: 'ada' }
  await Promise.all(['1', '2', '3'].map((id) => a.set(id, session)))
  assert.deepEqual(await b.get('1'), session)
  await b.touch('1', session)
  await b.destroy('2')
  assert.equal((await a.all()).length, 2)
  await a.clear()
  assert.equal(await b.length(), 0)
}

async function cache() {
  const [a, b] = urls.map((url) => new Keyv(new KeyvRedis(url)))
  await a.set('page', { size: 1 }, 600_000)
  assert.deepEqual(await b.get('page'), { size: 1 })
  // setMany is a transaction, and hides its errors.
  const numbers = [...Array(20).keys()]
  await a.setMany(numbers.map((n) => ({ key: `page${n}`, value: n, ttl: n % 2 ? 600_000 : undefined })))
  assert.deepEqual(await b.getMany([...numbers.map((n) => `page${n}`), 'none']), [...numbers, undefined])
  await b.clear()
  assert.equal(await a.has('page'), false)
}

// tracking caches on one router, and writes on the other.
async function tracking() {
  const clientSideCache = new BasicClientSideCache()
  const cached = await createClient({ url: urls[1], RESP: 3, clientSideCache }).connect()
  async function expectCached(want) {
    for (const deadline = Date.now() + 60_000; ; await sleep(1)) {
      const hits = clientSideCache.stats().hitCount
      if ((await cached.get('node:tracked')) === want && clientSideCache.stats().hitCount > hits) return
      assert(Date.now() < deadline, `safety violation: the cache never has ${want}`)
    }
  }
  await expectCached(null)
  for (let round = 1; round <= 10; round++) {
    await concurrently(10, (i) => (i ? cached.get('node:tracked') : clients[0].incr('node:tracked')))
    await expectCached(String(5 * round))
  }
  await cached.set('node:tracked', 'own')
  assert.equal(await cached.get('node:tracked'), 'own', 'safety violation: the client has not read its own write')
  await clients[0].pExpire('node:tracked', 50)
  await expectCached(null)
}

async function broadcast(adapter) {
  const options = { key: driver, channelPrefix: driver, requestsTimeout: 60_000 }
  const [a, b] = await concurrently(2, async (i) => {
    const http = createServer().listen(0, '127.0.0.1')
    await once(http, 'listening')
    return new Server(http, { adapter: adapter(clients[i], await connect(urls[i]), options) })
  })
  const browser = io(`http://127.0.0.1:${b.httpServer.address().port}`, { transports: ['websocket'] })
  await once(browser, 'connect')
  while ((await a.of('/').adapter.serverCount()) < 2) await sleep(10)
  assert.deepEqual((await a.fetchSockets()).map((socket) => socket.id), [browser.id])
  a.emit('news', 'hello')
  assert.deepEqual(await once(browser, 'news'), ['hello'])
}

const pubsub = () => broadcast(createAdapter)
const sharded = () => broadcast(createShardedAdapter)

for (const check of driver === 'ioredis' ? [lock, limiter, pubsub] : [limiter, sessions, cache, tracking, pubsub, sharded]) {
  await check()
  console.log(check.name)
}
process.exit(0)
