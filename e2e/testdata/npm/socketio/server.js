// Usage: node server.js PORT. Acknowledges each message with its text and the port.
import {createServer} from "node:http";
import {Server} from "socket.io";

const port = Number(process.argv[2]);
const http = createServer({keepAliveTimeout: 120_000});
new Server(http).on("connection", socket => socket.on("echo", (text, reply) => reply({text, port})));
http.listen({host: "127.0.0.1", port, backlog: 2048}, () => console.log("listening"));
