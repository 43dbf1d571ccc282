// Redlock: a lock has one holder at a time. usage: locks.js PORT...
import assert from 'node:assert'
import { setTimeout as sleep } from 'node:timers/promises'
import Redlock from 'redlock'
import { connect, crew } from './work.js'

const lockedMs = 3000
let holder
let taken = 0
let missed = 0

function worker() {
  const redlock = new Redlock([connect(6)], { retryCount: 100, retryDelay: 50 })
  // Those of a connection; `lock` tells of them, too.
  redlock.on('clientError', () => {})
  return async () => {
    let lock
    try {
      lock = await redlock.lock('the-lock', lockedMs)
    } catch {
      missed++
      return
    }
    assert(!holder || holder.expiration <= Date.now(), 'two hold the lock')
    holder = lock
    taken++
    await sleep(10 * Math.random())
    if (holder === lock) holder = undefined
    // When nobody answers, it ends by itself.
    await lock.unlock().catch(() => missed++)
  }
}

await crew([worker(), worker(), worker(), worker()])
assert(taken > 0, 'nobody had the lock')
console.log(`the lock was taken ${taken} times, ${missed} attempts to take or return it failed`)
process.exit()
