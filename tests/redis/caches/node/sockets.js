// socket.io: servers at two nodes find each other's sockets, and speak to them. usage: sockets.js PORT OTHER-PORT
import { once } from 'node:events'
import { createAdapter } from '@socket.io/redis-adapter'
import { Server } from 'socket.io'
import { io } from 'socket.io-client'
import { becomes, connectHere, connectThere, work } from './work.js'

const room = 'room'

function open(connect) {
  const server = new Server(0, { adapter: createAdapter(connect(), connect(), { requestsTimeout: 1000 }) })
  server.on('connection', async (socket) => {
    socket.data.visitor = socket.handshake.auth.visitor
    await socket.join(room)
  })
  return server
}

async function visit(server, visitor) {
  const socket = io(`http://127.0.0.1:${server.httpServer.address().port}`, { auth: { visitor }, forceNew: true })
  await once(socket, 'connect')
  return socket
}

async function visitors(server) {
  const sockets = await server.in(room).fetchSockets()
  return sockets.map((socket) => socket.data.visitor).sort()
}

const servers = [open(connectHere), open(connectThere)]
const steps = await work(async (number) => {
  const names = [`here-${number}`, `there-${number}`]
  const sockets = await Promise.all(servers.map((server, place) => visit(server, names[place])))
  for (const server of servers) {
    await becomes(names, () => visitors(server))
    const heard = sockets.map(() => 0)
    sockets.forEach((socket, place) => socket.off('news').on('news', () => (heard[place] = 1)))
    // Of what is said while the other node is away nobody there hears.
    await becomes([1, 1], async () => {
      server.to(room).emit('news')
      return [...heard]
    })
  }
  sockets.forEach((socket) => socket.disconnect())
  await becomes([], () => visitors(servers[0]))
})
console.log(`${steps} times the sockets of both were found`)
process.exit()
