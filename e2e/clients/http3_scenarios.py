"""libcurl and aioquic send HTTP/3 through the proxy. Usage: http3_scenarios.py CLIENT SCENARIO MEBIBYTES"""

import hashlib
import random
import select
import socket
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from http3_clients import CLIENTS, PROXY, Client, Request

LOSS = 0.03


def content(size: int) -> bytes:
    return random.Random(size).randbytes(size)


def digest(data: bytes) -> bytes:
    return hashlib.sha256(data).hexdigest().encode()


class Backend(BaseHTTPRequestHandler):
    """GET /SIZE returns that much content, and GET /subject the client's subject. POST returns the body's digest."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        if self.path == "/subject":
            self.respond(self.headers["Ssl-Client-Subject-Dn"].encode())
        else:
            self.respond(content(int(self.path[1:])))

    def do_POST(self) -> None:
        if self.path == "/early":
            self.respond(b"early")
            # Closing with unread data would reset the connection, which could discard the response.
            threading.Event().wait()
        else:
            self.respond(digest(self.rfile.read(int(self.headers["Content-Length"]))))

    def respond(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class LossyRelay:
    """Forwards the datagrams of one connection to the proxy and back, and drops some in each direction."""

    def __init__(self) -> None:
        self.front = socket.socket(type=socket.SOCK_DGRAM)
        self.front.bind((PROXY, 0))
        self.back = socket.socket(type=socket.SOCK_DGRAM)
        self.back.connect((PROXY, 443))
        self.port: int = self.front.getsockname()[1]
        self.dropped = {self.front: 0, self.back: 0}
        threading.Thread(target=self.forward, daemon=True).start()

    def forward(self) -> None:
        generators = {self.front: random.Random(1), self.back: random.Random(2)}
        while True:
            for source in select.select([self.front, self.back], [], [])[0]:
                datagram, sender = source.recvfrom(65536)
                if source is self.front:
                    client = sender

                # The first datagram of each direction is dropped, so the handshake also has to recover.
                if self.dropped[source] == 0 or generators[source].random() < LOSS:
                    self.dropped[source] += 1
                elif source is self.front:
                    self.back.send(datagram)
                else:
                    self.front.sendto(datagram, client)


def assert_upload_arrives(client: Client, size: int, port: int, host: str = "open.test") -> None:
    body = content(size)
    response = client(Request(host, "/", body, port))
    assert (response.status, response.body) == (200, digest(body)), response


def assert_download_arrives(client: Client, size: int, port: int) -> None:
    response = client(Request("open.test", f"/{size}", port=port))
    assert response.status == 200, response.status
    assert digest(response.body) == digest(content(size)), f"got {len(response.body)} of {size} bytes"


def transfers(client: Client, size: int) -> None:
    assert_upload_arrives(client, size, 443)
    assert_upload_arrives(client, size, 443, "unbuffered.test")
    assert_download_arrives(client, size, 443)


def packet_loss(client: Client, size: int) -> None:
    for transfer in (assert_upload_arrives, assert_download_arrives):
        relay = LossyRelay()
        transfer(client, size, relay.port)
        assert sum(relay.dropped.values()) > 10, relay.dropped


def client_certificate(client: Client, _size: int) -> None:
    response = client(Request("mutual.test", "/subject", identity="bob"))
    assert (response.status, response.body) == (200, b"CN=bob"), response

    for identity in (None, "untrusted"):
        response = client(Request("mutual.test", "/subject", identity=identity))
        assert response.status == 400, (identity, response)


def early_response(client: Client, size: int) -> None:
    body = content(size)
    from_backend = client(Request("unbuffered.test", "/early", body, expects_stop=True))
    assert (from_backend.status, from_backend.body) == (200, b"early"), from_backend

    from_proxy = client(Request("limited.test", "/", body, expects_stop=True))
    assert from_proxy.status == 413, from_proxy


def main() -> None:
    client, scenario, mebibytes = sys.argv[1:]
    backend = ThreadingHTTPServer(("0.0.0.0", 9000), Backend)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    globals()[scenario](CLIENTS[client], int(mebibytes) << 20)


if __name__ == "__main__":
    main()
