// rate-limit-redis: who had all answers at one node gets none at the other.
// usage: limited_site.js PORT OTHER-PORT
import assert from 'node:assert'
import { once } from 'node:events'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import { RedisStore } from 'rate-limit-redis'
import { becomes, connectHere, connectThere, work } from './work.js'

const limit = 10

async function open(client) {
  const store = new RedisStore({ sendCommand: (...words) => client.call(...words) })
  const limiter = rateLimit({ store, limit, windowMs: 86_400_000, keyGenerator: (request) => request.path })
  const site = express().use(limiter, (_, response) => response.send('welcome'))
  // What the limiter cannot know is no answer.
  site.use((_error, _request, response, _next) => response.sendStatus(503))
  const server = site.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return async (visitor) => (await fetch(`http://127.0.0.1:${server.address().port}/${visitor}`)).status
}

const [here, there] = [await open(connectHere()), await open(connectThere())]
const visitors = await work(async (visitor) => {
  for (let visit = 0; visit < limit; visit++) assert.strictEqual(await here(visitor), 200)
  assert.strictEqual(await here(visitor), 429)
  await becomes(429, () => there(visitor))
})
console.log(`${visitors} visitors had their ${limit} answers`)
process.exit()
