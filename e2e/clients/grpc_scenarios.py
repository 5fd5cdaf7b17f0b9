"""grpcio clients and a grpcio server, with the proxy between them. Usage: grpc_scenarios.py SCENARIO"""

import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import grpc

# Seconds. Only a call that hangs reaches it.
TIMEOUT = 30
MAX_STREAMS = 100
# The number of messages that the server has sent, by request.
sent = Counter()


def echo(request, _context):
    return request


def flood(request, _context):
    count, size = map(int, request.split()[:2])
    for _ in range(count):
        sent[request] += 1
        yield b"x" * size


def repeat(requests, context):
    context.send_initial_metadata(())
    yield from requests


def count(requests, context):
    context.send_initial_metadata(())
    return b"%d" % sum(1 for _ in requests)


def delay(request, _context):
    time.sleep(int(request))
    return request


def start_server():
    """Starts a server with grpcio's default keepalive policy."""
    methods = {
        "Echo": grpc.unary_unary_rpc_method_handler(echo),
        "Flood": grpc.unary_stream_rpc_method_handler(flood),
        "Repeat": grpc.stream_stream_rpc_method_handler(repeat),
        "Count": grpc.stream_unary_rpc_method_handler(count),
        "Delay": grpc.unary_unary_rpc_method_handler(delay),
    }
    handlers = [grpc.method_handlers_generic_handler("test", methods)]
    options = [("grpc.max_concurrent_streams", MAX_STREAMS)]
    server = grpc.server(ThreadPoolExecutor(2 * MAX_STREAMS), handlers, options=options)
    server.add_insecure_port("0.0.0.0:9000")
    server.start()
    return server


def client():
    """Returns a channel with its own connection. Without BDP probes, its flow control window stays small."""
    return grpc.insecure_channel("localhost:80", [("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)])


class OpenStream:
    """A bidirectional call of a separate client, which has reached the server."""

    def __init__(self, timeout=TIMEOUT):
        self.requests = SimpleQueue()
        self.responses = client().stream_stream("/test/Repeat")(iter(self.requests.get, None), timeout=timeout)
        self.round_trip()

    def round_trip(self):
        self.requests.put(b"message")
        assert next(self.responses) == b"message"

    def finish(self):
        self.round_trip()
        self.requests.put(None)
        assert list(self.responses) == []


def assert_new_client_is_served():
    assert client().unary_unary("/test/Echo")(b"hello", timeout=TIMEOUT) == b"hello"


def wait_until_server_stops_sending(requests):
    """Flow control has no event, so this waits for a second without progress."""
    deadline, before = time.monotonic() + TIMEOUT, None
    while before != sent or not all(sent[request] for request in requests):
        assert time.monotonic() < deadline, f"the floods did not start or stop: {sent}"
        before = sent.copy()
        time.sleep(1)


def pause_readers(readers, messages, size):
    other = OpenStream(timeout=4 * TIMEOUT)
    requests = [b"%d %d reader-%d" % (messages, size, reader) for reader in range(readers)]
    paused = [client().unary_stream("/test/Flood")(request, timeout=4 * TIMEOUT) for request in requests]
    wait_until_server_stops_sending(requests)
    assert_new_client_is_served()
    other.finish()
    assert sum(map(len, paused[0])) == messages * size, "a reader that resumed lost messages"


def stall():
    pause_readers(readers=6, messages=1_000, size=32_768)


def tiny():
    pause_readers(readers=1, messages=20_000, size=20)


def capped():
    streams = [OpenStream(timeout=4 * TIMEOUT) for _ in range(MAX_STREAMS)]
    assert_new_client_is_served()
    for stream in streams:
        stream.finish()


def upload():
    """Sends for 8 s, which is twice the Ingress's read timeout, while the server is silent."""

    def messages():
        for _ in range(32):
            time.sleep(0.25)
            yield b"x"

    assert client().stream_unary("/test/Count")(messages(), timeout=TIMEOUT) == b"32"


def quiet():
    """A server ends the connection at the third ping that comes too early, which takes 80 s at one ping every 20 s."""
    stream = OpenStream(timeout=130 + TIMEOUT)
    assert client().unary_unary("/test/Delay")(b"130", timeout=130 + TIMEOUT) == b"130"
    stream.finish()


if __name__ == "__main__":
    backend = start_server()
    try:
        globals()[sys.argv[1]]()
    finally:
        backend.stop(0).wait()
