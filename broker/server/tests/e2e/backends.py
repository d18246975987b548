"""Servers that the broker asks about clients."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from broker import HOST


class Http:
    """Answers with what `decide` makes of a request: a status, an object, or a content type and a body. `asked` has all requests."""

    def __init__(self, decide):
        self.asked, self.hangs, self.goes_on = [], False, threading.Event()
        outer = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_GET(self):
                self.answer(dict(parse_qsl(urlsplit(self.path).query, keep_blank_values=True)))

            def do_POST(self):
                self.answer(json.loads(self.rfile.read(int(self.headers["content-length"]))))

            def answer(self, fields):
                if outer.hangs:
                    outer.goes_on.wait()
                outer.asked.append((self.path, dict(self.headers.items()), fields))
                said = decide(fields)
                status, body = (said, b"") if isinstance(said, int) else (200, json.dumps(said).encode())
                self.send_response(status)
                if isinstance(said, tuple):
                    self.send_header("content-type", said[0])
                    body = said[1].encode()
                if status != 204:
                    self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        class Server(ThreadingHTTPServer):
            daemon_threads = True
            request_queue_size = 64

        self.server = Server((HOST, 0), Handler)
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def url(self, path="/") -> str:
        return f"http://{HOST}:{self.server.server_port}{path}"

    def stop(self):
        self.hangs = False
        self.goes_on.set()
        self.server.shutdown()
        self.server.server_close()
