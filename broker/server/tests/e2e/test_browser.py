"""MQTT.js in a page that a real browser shows, over WebSocket with and without TLS."""

import base64
import hashlib
import http.server
import json
import os
import queue
import shutil
import subprocess
import threading
from pathlib import Path

import pytest

import transports
import wire
from broker import HOST, free_port

PAGE = Path(__file__).parent.parent / "browser"
NAMES = ["chromium", "chromium-browser", "google-chrome", "chrome"]
# A browser takes its time to start on a machine that is busy.
DEADLINE = 60
pytestmark = [pytest.mark.skein, pytest.mark.transports]


class Site(http.server.ThreadingHTTPServer):
    """Serves the page, and keeps what the page says."""

    def __init__(self):
        super().__init__((HOST, 0), Handler)
        self.outcomes = queue.Queue()
        modules = os.environ.get("NODE_PATH")
        assert modules, "NODE_PATH must name a folder node_modules with MQTT.js"
        self.files = {
            "/": ("text/html", (PAGE / "page.html").read_bytes()),
            "/page.js": ("text/javascript", (PAGE / "page.js").read_bytes()),
            "/mqtt.js": ("text/javascript", (Path(modules) / "mqtt" / "dist" / "mqtt.min.js").read_bytes()),
        }


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        kind, body = self.server.files.get(self.path.split("?")[0], ("text/plain", b""))
        self.answer(200 if body else 404, kind, body)

    def do_POST(self):
        self.server.outcomes.put(json.loads(self.rfile.read(int(self.headers["content-length"]))))
        self.answer(204, "text/plain", b"")

    def answer(self, code, kind, body):
        self.send_response(code)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        """Nobody reads it."""


@pytest.fixture
def site():
    site = Site()
    thread = threading.Thread(target=site.serve_forever)
    thread.start()
    yield site
    site.shutdown()
    thread.join()
    site.server_close()


@pytest.fixture
def browse(tmp_path):
    """Opens pages in browsers that end with the test."""
    program = next(filter(None, map(shutil.which, NAMES)), None)
    assert program, "a browser is missing: scripts/setup test installs the package chromium"
    running = []

    def one(address):
        profile = tmp_path / f"profile{len(running)}"
        # The browser knows the broker's throw-away certificate by its key, and no other that is not signed by those it trusts.
        flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--disable-background-networking"]
        flags += [f"--user-data-dir={profile}", f"--ignore-certificate-errors-spki-list={fingerprint()}", "--remote-debugging-port=0"]
        with open(tmp_path / "browser.log", "ab") as log:
            running.append(subprocess.Popen([program, *flags, address], stdout=log, stderr=log, start_new_session=True))

    yield one
    for browser in running:
        browser.terminate()
    for browser in running:
        browser.wait(20)


def fingerprint() -> str:
    """SHA-256 of the public key of the server's certificate."""
    certificate = transports.certificates() / "server.pem"
    key = subprocess.run(["openssl", "x509", "-pubkey", "-noout", "-in", certificate], check=True, capture_output=True).stdout
    der = base64.b64decode(b"".join(line for line in key.splitlines() if not line.startswith(b"-")))
    return base64.b64encode(hashlib.sha256(der).digest()).decode()


def listen(start, kind, more=None):
    port = free_port()
    return start(transports.settings(kind, port) | (more or {})), port


@pytest.mark.parametrize("level", [4, 5], ids=["v311", "v5"])
@pytest.mark.parametrize("kind", ["ws", "wss"])
def test_a_page_publishes_and_receives(start, site, browse, kind, level):
    broker, port = listen(start, kind)
    sender, other = broker.client("sender"), broker.client("other")
    other.subscribe(("from/page", 2))
    browse(f"http://{HOST}:{site.server_port}/?url={kind}://{HOST}:{port}/mqtt&version={level}")
    assert other.message(DEADLINE).payload == b"ready"
    payloads = [b"x" * size for size in (1, 125, 126, 65_535, 65_536, 700_000)] + [f"{number}".encode() for number in range(50)]
    for number, payload in enumerate(payloads):
        sender.publish("to/page", payload, qos=number % 2)
        assert other.message(DEADLINE).payload == payload
    sender.publish("to/page", b"", qos=1)
    outcome = site.outcomes.get(timeout=DEADLINE)
    assert (outcome.get("count"), outcome.get("resumed")) == (len(payloads), False), outcome
    assert "Chrome" in outcome["browser"]


def test_pages_of_other_origins_are_kept_out(start, site, browse):
    path = "listeners.ws.default.websocket"
    wanted = f"http://{HOST}:{site.server_port}"
    broker, port = listen(start, "ws", {f"{path}.check_origin_enable": True, f"{path}.check_origins": [wanted]})
    other = broker.client("other")
    other.subscribe(("from/page", 1))
    query = f"/?url=ws://{HOST}:{port}/mqtt&version=5"
    browse(f"http://localhost:{site.server_port}{query}")
    assert site.outcomes.get(timeout=DEADLINE) == {"error": "refused"}
    browse(wanted + query)
    assert other.message(DEADLINE).payload == b"ready"
    other.publish("to/page", b"", qos=1)
    assert site.outcomes.get(timeout=DEADLINE)["count"] == 0
