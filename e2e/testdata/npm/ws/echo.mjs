// Without arguments an echo server; with a URL a client of one.
import assert from "node:assert";
import { once } from "node:events";
import { WebSocket, WebSocketServer } from "ws";

const url = process.argv[2];
if (url) {
  const socket = new WebSocket(url, ["echo"], { headers: { cookie: "a=b" } });
  const [[{ headers }]] = await Promise.all([once(socket, "upgrade"), once(socket, "open")]);
  for (const size of [0, 126, 1 << 20]) {
    socket.send("x".repeat(size));
    assert.equal(String((await once(socket, "message"))[0]), "x".repeat(size));
  }
  socket.ping();
  await once(socket, "pong");
  socket.send("close");
  const [code] = await once(socket, "close");
  console.log(`${socket.protocol} ${headers["set-cookie"]} ${code} ${headers["sec-websocket-extensions"]}`);
} else {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0, perMessageDeflate: true });
  server.on("listening", () => console.log(`${server.address().port} is the port`));
  server.on("headers", (headers, request) => headers.push(`Set-Cookie: ${request.headers.cookie}`));
  server.on("connection", socket =>
    socket.on("message", (data, binary) => (String(data) == "close" ? socket.close(3001) : socket.send(data, { binary }))));
}
