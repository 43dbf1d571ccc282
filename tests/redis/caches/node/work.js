// What the programs here have in common: they work at one node, and look at another one that restarts.
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import Redis from 'ioredis'

// How long a node may be away, and then hear of all that it missed.
const timeoutMs = 60_000
const [herePort, therePort] = process.argv.slice(2).map(Number)

// Commands wait while the node is away.
function connect(port) {
  return new Redis({ port, maxRetriesPerRequest: null, retryStrategy: () => 100 }).on('error', () => {})
}

export const connectHere = () => connect(herePort)
export const connectThere = () => connect(therePort)

// The other node gives this answer in the end, whatever it says before.
export async function becomes(expected, ask) {
  const until = Date.now() + timeoutMs
  for (;;) {
    const answer = await ask().catch((error) => error)
    if (isDeepStrictEqual(answer, expected)) return
    if (Date.now() > until) throw new Error(`the other node says ${answer}, not ${expected}`)
    await sleep(50)
  }
}

// Does it once, and then again and again until the standard input ends. Returns how often.
export async function work(step) {
  let isOver = false
  process.stdin.on('end', () => (isOver = true)).resume()
  await step(0)
  console.log('at work')
  let steps = 1
  while (!isOver) await step(steps++)
  return steps
}
