"""Without arguments a gRPC server; with an address a client that prints what it gets."""
import queue
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc


def unary(request, context):
    context.set_trailing_metadata([("why-bin", b"\x00\xff")])
    if request == b"abort":
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, "größe 100%")
    return request


def server():
    s = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("Echo", {
        "Unary": grpc.unary_unary_rpc_method_handler(unary),
        "Stream": grpc.unary_stream_rpc_method_handler(lambda request, _: iter([request] * 3)),
        "Bidi": grpc.stream_stream_rpc_method_handler(lambda requests, _: requests),
    })])
    port = s.add_insecure_port("127.0.0.1:0")
    s.start()
    print(port, "is the port", flush=True)
    s.wait_for_termination()


def ours(call):
    """A trailers-only response also has the fields that a proxy adds, such as Via."""
    return {key: value for key, value in call.trailing_metadata() if key.startswith("why")}


def client(address):
    channel = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
    response, call = channel.unary_unary("/Echo/Unary").with_call(b"one")
    print(response, ours(call))
    print(list(channel.unary_stream("/Echo/Stream")(b"three")))
    requests = queue.Queue()
    responses = channel.stream_stream("/Echo/Bidi")(iter(requests.get, None))
    for message in (b"ping", b"", None):
        requests.put(message)
        print(next(responses, "end"))
    try:
        channel.unary_unary("/Echo/Unary")(b"abort")
    except grpc.RpcError as error:
        print(error.code().name, ascii(error.details()), ours(error))


if sys.argv[1:]:
    client(sys.argv[1])
else:
    server()
