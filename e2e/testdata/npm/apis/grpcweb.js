// Connect's gRPC-Web client, for a browser. The server is e2e/apis/grpcserver.
import { create, createFileRegistry } from '@bufbuild/protobuf'
import { FileDescriptorProtoSchema, StringValueSchema } from '@bufbuild/protobuf/wkt'
import { Code, createClient } from '@connectrpc/connect'
import { createGrpcWebTransport } from '@connectrpc/connect-web'

const types = { inputType: '.google.protobuf.StringValue', outputType: '.google.protobuf.StringValue' }
const method = [{ name: 'Say', ...types }, { name: 'Listen', serverStreaming: true, ...types }, { name: 'Fail', ...types }]
const file = create(FileDescriptorProtoSchema, {
  name: 'chat.proto', syntax: 'proto3', dependency: ['google/protobuf/wrappers.proto'], service: [{ name: 'Chat', method }],
})
const Chat = createFileRegistry(file, () => StringValueSchema.file).getService('Chat')

// Each message of the stream is caused only after the one before has arrived.
window.chat = async (baseUrl) => {
  const client = createClient(Chat, createGrpcWebTransport({ baseUrl, fetch: (url, init) => fetch(url, { ...init, credentials: 'include' }) }))
  const seen = [], texts = ['second', 'end']
  const options = { headers: { 'x-user': 'Ada' }, onHeader: (h) => seen.push(h.get('x-user')), onTrailer: (t) => seen.push(t.get('x-cost')) }
  try {
    for await (const { value } of client.listen({ value: 'first' })) {
      seen.push('heard ' + value)
      seen.push('said ' + (await client.say({ value: texts.shift() }, options)).value)
    }
    await client.fail({ value: 'detail' })
  } catch (error) {
    seen.push(Code[error.code], error.rawMessage, ...error.findDetails(StringValueSchema).map((d) => d.value))
  }
  return seen.join(', ')
}
