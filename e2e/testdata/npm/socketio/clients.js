// Usage: node clients.js URL COUNT. Connects polling clients, each from its own loopback
// address. Then all exchange messages at the same time. Prints the clients of each server.
import assert from "node:assert";
import {Agent} from "node:http";
import {io} from "socket.io-client";

const [url, count] = process.argv.slice(2);

function connect(i) {
  const agent = new Agent({keepAlive: true, localAddress: `127.1.${i >> 7}.${1 + (i & 127)}`});
  const socket = io(url, {transports: ["polling"], withCredentials: true, forceNew: true, reconnection: false, agent});
  for (const event of ["connect_error", "disconnect"]) {
    socket.on(event, (reason, details) => assert.fail(`client ${i}: ${event}: ${reason} ${(details ?? reason).description}`));
  }
  return new Promise(resolve => socket.on("connect", () => resolve(socket)));
}

const sockets = [];
while (sockets.length < count) {
  sockets.push(...await Promise.all(Array.from({length: 50}, (_, i) => connect(sockets.length + i))));
}
const clients = {};
await Promise.all(sockets.map(async (socket, i) => {
  let reply;
  for (let round = 0; round < 3; round++) {
    reply = await socket.emitWithAck("echo", `${i}/${round}`);
    assert.equal(reply.text, `${i}/${round}`);
  }
  clients[reply.port] = (clients[reply.port] ?? 0) + 1;
}));
console.log(JSON.stringify(clients));
process.exit(0);
