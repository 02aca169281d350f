// Queries and subscribes with graphql-ws and graphql-sse, and prints what arrives.
// Each event is caused only after the one before has arrived, so buffering would hang.
import { createClient as sseClient } from 'graphql-sse'
import { createClient as wsClient } from 'graphql-ws'
import WebSocket from 'ws'

const url = process.argv[2]
for (const client of [
  wsClient({ url: url.replace('http', 'ws'), webSocketImpl: WebSocket, retryAttempts: 0 }),
  sseClient({ url, retryAttempts: 0 }),
]) {
  for await (const { data } of client.iterate({ query: '{ user { name } }' })) console.log(data.user.name)
  const texts = ['one', 'two', 'end']
  for await (const { data } of client.iterate({ query: 'subscription { said }' })) {
    console.log(data.said)
    const body = JSON.stringify({ query: `mutation { say(text: "${texts.shift()}") }` })
    await (await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })).text()
  }
  await client.dispose()
}
