// A GraphQL Yoga server at the address in the first argument. Every response has
// max-age, errors too, and X-Count, the number of requests so far.
import { createServer } from 'node:http'
import { useAPQ } from '@graphql-yoga/plugin-apq'
import { useServer } from 'graphql-ws/use/ws'
import { createPubSub, createSchema, createYoga } from 'graphql-yoga'
import { WebSocketServer } from 'ws'

const events = createPubSub()
const schema = createSchema({
  typeDefs: `
    type Post { id: ID, title: String }
    type User { name: String }
    type Query { post(id: ID): Post, user: User, broken: String }
    type Mutation { say(text: String): String }
    type Subscription { said: String }`,
  resolvers: {
    Query: {
      post: (_, { id }) => ({ id, title: 'Hello' }),
      user: () => ({ name: 'Ada' }),
      broken: () => { throw new Error('broken') },
    },
    Mutation: { say: (_, { text }) => (events.publish('said', text), text) },
    Subscription: {
      said: {
        async *subscribe() {
          const source = events.subscribe('said')
          for (let said = 'ready'; said !== 'end'; ) {
            const next = source.next()
            yield { said }
            said = (await next).value
          }
          await source.return()
        },
      },
    },
  },
})

const yoga = createYoga({ schema, plugins: [useAPQ()], logging: false })
let count = 0
const server = createServer((request, response) => {
  response.setHeader('Cache-Control', 'max-age=600')
  response.setHeader('X-Count', ++count)
  yoga(request, response)
})
useServer({ schema }, new WebSocketServer({ server }))
const [host, port] = process.argv[2].split(':')
server.listen(port, host, () => console.log('listening'))
