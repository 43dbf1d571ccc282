// rate-limiter-flexible: each visitor gets its points, and no more. usage: limits.js PORT...
import assert from 'node:assert'
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible'
import { connect, crew } from './work.js'

const points = 20
const storeClient = connect(5)
const limiter = new RateLimiterRedis({ storeClient, points, duration: 86400 })
let visitors = 0
let unsure = 0

async function visit() {
  const visitor = `visitor-${visitors++}`
  let had = 0
  let errors = 0
  for (;;) {
    try {
      await limiter.consume(visitor)
      had++
    } catch (reason) {
      if (reason instanceof RateLimiterRes) break
      errors++
    }
  }
  unsure += errors
  assert(had <= points && had + errors >= points, `${had} of ${points} points, ${errors} more unsure`)
}

await crew([visit, visit, visit, visit])
console.log(`${visitors} visitors had their ${points} points, ${unsure} requests had an error`)
process.exit()
