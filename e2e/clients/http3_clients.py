"""One HTTP/3 request on a new connection, by libcurl or aioquic. The working directory holds the PEM files."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import curl_cffi
from aioquic.asyncio import QuicConnectionProtocol, connect
from aioquic.h3.connection import H3_ALPN, ErrorCode, H3Connection
from aioquic.h3.events import DataReceived, HeadersReceived
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection
from aioquic.quic.events import (
    ConnectionTerminated,
    QuicEvent,
    StopSendingReceived,
    StreamReset,
)
from curl_cffi import CurlHttpVersion, CurlOpt

PROXY = "127.0.0.1"
# Seconds. Only a request that hangs reaches it.
TIMEOUT = 120


@dataclass
class Request:
    host: str
    path: str
    # A request with a body is a POST.
    body: bytes | None = None
    port: int = 443
    # The client's certificate and key are in `IDENTITY.crt` and `IDENTITY.key`.
    identity: str | None = None
    # Whether the proxy must stop the upload, because nothing reads it. Only aioquic can observe this.
    expects_stop: bool = False

    @property
    def method(self) -> str:
        return "GET" if self.body is None else "POST"


@dataclass
class Response:
    status: int
    body: bytes


Client = Callable[[Request], Response]


def send_with_libcurl(request: Request) -> Response:
    options = {CurlOpt.RESOLVE: [f"{request.host}:{request.port}:{PROXY}"]}
    with curl_cffi.Session(curl_options=options) as session:
        response = session.request(
            request.method,
            f"https://{request.host}:{request.port}{request.path}",
            data=request.body,
            cert=request.identity and (f"{request.identity}.crt", f"{request.identity}.key"),
            verify="ca.crt",
            http_version=CurlHttpVersion.V3ONLY,
            timeout=TIMEOUT,
        )

    assert response.http_version == CurlHttpVersion.V3, response.http_version
    return Response(response.status_code, response.content)


class AioquicConnection(QuicConnectionProtocol):
    def __init__(self, quic: QuicConnection, stream_handler: None = None) -> None:
        super().__init__(quic, stream_handler)
        self.http = H3Connection(quic)
        self.stream = quic.get_next_available_stream_id()
        self.events: asyncio.Queue[QuicEvent] = asyncio.Queue()

    def quic_event_received(self, event: QuicEvent) -> None:
        self.events.put_nowait(event)

    def send(self, request: Request) -> None:
        fields = {":method": request.method, ":scheme": "https", ":authority": request.host, ":path": request.path}
        if request.body is not None:
            fields["content-length"] = str(len(request.body))

        headers = [(name.encode(), value.encode()) for name, value in fields.items()]
        self.http.send_headers(self.stream, headers, end_stream=request.body is None)
        if request.body is not None:
            # aioquic reports STOP_SENDING only for a stream that has not been ended.
            self.http.send_data(self.stream, request.body, end_stream=not request.expects_stop)
        self.transmit()

    async def receive(self, awaits_stop: bool) -> Response:
        status = 0
        chunks = []
        is_complete = False
        while awaits_stop or not is_complete:
            event = await self.events.get()
            assert not isinstance(event, ConnectionTerminated | StreamReset), event
            if isinstance(event, StopSendingReceived):
                assert event.error_code == ErrorCode.H3_NO_ERROR, event
                awaits_stop = False

            for part in self.http.handle_event(event):
                if isinstance(part, HeadersReceived):
                    status = int(dict(part.headers)[b":status"])
                if isinstance(part, DataReceived):
                    chunks.append(part.data)
                if isinstance(part, HeadersReceived | DataReceived):
                    is_complete = part.stream_ended

        return Response(status, b"".join(chunks))


async def exchange_with_aioquic(request: Request) -> Response:
    configuration = QuicConfiguration(alpn_protocols=H3_ALPN, server_name=request.host, cafile="ca.crt")
    if request.identity:
        configuration.load_cert_chain(f"{request.identity}.crt", f"{request.identity}.key")

    opening = connect(PROXY, request.port, configuration=configuration, create_protocol=AioquicConnection)
    async with asyncio.timeout(TIMEOUT), opening as connection:
        connection.send(request)
        return await connection.receive(request.expects_stop)


def send_with_aioquic(request: Request) -> Response:
    return asyncio.run(exchange_with_aioquic(request))


CLIENTS: dict[str, Client] = {"libcurl": send_with_libcurl, "aioquic": send_with_aioquic}
