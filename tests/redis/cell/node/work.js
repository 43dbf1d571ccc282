// What the programs here have in common: where the cell is, and how long they work.
import Redis from 'ioredis'

const sentinels = process.argv.slice(2).map((port) => ({ host: '127.0.0.1', port: Number(port) }))

// Says what is wrong with an attempt, and never makes it twice.
export function connect(db) {
  const client = new Redis({
    sentinels,
    name: 'mymaster',
    db,
    autoResendUnfulfilledCommands: false,
    sentinelRetryStrategy: () => 100,
    retryStrategy: () => 100,
  })
  // Commands tell of it, too.
  client.on('error', () => {})
  return client
}

// Does all tasks once, and then again and again until the standard input ends.
export async function crew(tasks) {
  let isOver = false
  process.stdin.on('end', () => (isOver = true)).resume()
  await Promise.all(tasks.map((task) => task()))
  console.log('at work')
  await Promise.all(
    tasks.map(async (task) => {
      while (!isOver) await task()
    }),
  )
}
