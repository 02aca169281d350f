"""Without arguments an echo server; with a URL a client of one."""
import asyncio
import sys

from websockets.legacy.client import connect
from websockets.legacy.server import serve

OPTIONS = {"subprotocols": ["echo"], "max_size": None}


async def client(url):
    async with connect(url, extra_headers={"Cookie": "a=b"}, **OPTIONS) as socket:
        for size in (0, 126, 1 << 20):
            await socket.send("x" * size)
            assert await socket.recv() == "x" * size
        await (await socket.ping())
        await socket.send("close")
        await socket.wait_closed()
        headers = socket.response_headers
        print(socket.subprotocol, headers["Set-Cookie"], socket.close_code, headers["Sec-WebSocket-Extensions"])


async def echo(socket):
    while (message := await socket.recv()) != "close":
        await socket.send(message)
    await socket.close(3001)


async def server():
    s = await serve(echo, "127.0.0.1", 0, extra_headers=lambda _, h: {"Set-Cookie": h["Cookie"]}, **OPTIONS)
    print(s.sockets[0].getsockname()[1], "is the port", flush=True)
    await s.serve_forever()


asyncio.run(client(sys.argv[1]) if sys.argv[1:] else server())
