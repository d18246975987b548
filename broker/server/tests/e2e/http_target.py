"""An HTTP server as the target of an action, and a rule that feeds it."""

import ssl
import threading
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import transports
from bridges import action, connector, rule
from broker import HOST, free_port, until

ACTION = "/actions/http:a"


SELECT = 'SELECT clientid, topic, payload FROM "t/#"'


@dataclass
class Request:
    method: str
    path: str
    headers: Message
    body: bytes


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_POST(self):
        length = int(self.headers.get("content-length", 0))
        request = Request(self.command, self.path, self.headers, self.rfile.read(length))
        status = self.server.status(request)
        if status == 200:
            self.server.accepted.append(request)
        self.send_response(status)
        for name, value in self.server.headers.items():
            self.send_header(name, value)
        self.send_header("content-length", "9")
        self.end_headers()
        self.wfile.write(b"my reason")

    do_PUT = do_POST

    def log_message(self, *_):
        pass


class Target(ThreadingHTTPServer):
    """An HTTP server that refuses connections until it is started. `status` decides each response."""

    request_queue_size = 128

    def __init__(self):
        self.port = free_port()
        super().__init__((HOST, self.port), Handler, bind_and_activate=False)
        self.url = f"http://{HOST}:{self.port}"
        self.accepted = []
        self.headers = {}
        self.status = lambda _: 200
        self.thread = None

    def start(self, tls=False):
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(transports.certificates() / "server.pem", transports.certificates() / "server.key")
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.server_bind()
        self.server_activate()
        self.thread = threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True)
        self.thread.start()

    def handle_error(self, *_):
        """Health checks and killed brokers close their connections at any point."""

    def bodies(self, count):
        until(lambda: len(self.accepted) >= count, f"{count} requests", 60)
        return [request.body for request in self.accepted]


@pytest.fixture
def target():
    server = Target()
    yield server
    if server.thread:
        server.shutdown()
    server.server_close()


def bridge(broker, target, body="${payload}", options=None, **more):
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {"body": body}, options=options, **more)
    rule(broker, SELECT, "http:a")


def reject_bad(broker, target, options=None):
    """Starts an action whose target rejects the payloads that begin with `bad`."""
    broker.expect_log("action_failed|dead_letters|action:http:a")
    target.status = lambda request: 400 if request.body.startswith(b"bad") else 200
    target.start()
    bridge(broker, target, options=options)


def publish(broker, *payloads):
    with broker.client("c") as client:
        client.publish_many(("t/1", payload) for payload in payloads)
