// rate-limiter-flexible: who had all points at one node has none left at the other. usage: limits.js PORT OTHER-PORT
import assert from 'node:assert'
import { RateLimiterRedis } from 'rate-limiter-flexible'
import { becomes, connectHere, connectThere, work } from './work.js'

const points = 10
const [here, there] = [connectHere(), connectThere()].map(
  (storeClient) => new RateLimiterRedis({ storeClient, points, duration: 86400 }),
)

const visitors = await work(async (number) => {
  const visitor = `visitor-${number}`
  for (let left = points - 1; left >= 0; left--) {
    assert.strictEqual((await here.consume(visitor)).remainingPoints, left)
  }
  await assert.rejects(here.consume(visitor), { remainingPoints: 0 })
  await becomes(0, async () => (await there.get(visitor))?.remainingPoints)
})
console.log(`${visitors} visitors had their ${points} points`)
process.exit()
