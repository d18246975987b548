"""The processes of one seed, and the checks of their exit codes, logs and data directories."""

import re
import signal
import subprocess
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import replicated
from broker import HOST, Broker, binary, free_port, until

from .pools import USERS

# Far above every timeout of the broker that a request can meet, also on a saturated machine.
HANG_DEADLINE_S = 120
# Other warnings and errors are the right response to some of the steps.
FAULT = re.compile(r"^.*(?:panicked|record_damaged|records_quarantined|buffer_entry_damaged).*\n?.*", re.MULTILINE)
TENANT = {"set_as_attr": "tenant", "expression": "nth(1, regex_extract(username, '^([^-]+)-'))"}


class Sink(BaseHTTPRequestHandler):
    """The target of the HTTP action. It responds with the status in the path."""

    protocol_version = "HTTP/1.1"

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(int(self.path[1:] or 200))
        self.send_header("Content-Length", "0")
        self.end_headers()


class Deployment:
    def __init__(self, folder):
        self.folder = folder
        self.nodes: list[Broker] = []
        self.sink = ThreadingHTTPServer((HOST, free_port()), Sink)
        threading.Thread(target=self.sink.serve_forever, daemon=True).start()

    def form(self, settings, shards):
        users = self.folder / "users"
        users.write_text("".join(f"{user}:$plain$x{':superuser' * (user == 'root')}\n" for user in USERS))
        settings = settings | {
            **replicated.SHARED_CPUS,
            "authentication": [{"file": str(users)}],
            "authorization.sources": [{"type": "built_in_database"}],
            "authorization.no_match": "allow",
            "connectors.http.c.url": f"http://{HOST}:{self.sink.server_port}",
            "listeners.tcp.mounted.mountpoint": "m/",
            "listeners.tcp.mounted.zone": "z",
            "mqtt.client_attrs_init": [TENANT],
            "mqtt.exclusive_subscription": True,
            "tenants.attribute": "tenant",
            "zones.z.mqtt.max_inflight": 8,
        }
        if len(shards) == 1:
            self.add(settings | {"node.shards": shards[0]})
        else:
            replicated.form(self.add, self.folder, Broker(self.folder), settings, shards=shards)

    def add(self, settings, text="", ready=True):
        folder = self.folder / f"node{len(self.nodes)}"
        folder.mkdir()
        self.nodes.append(Broker(folder, settings | {"listeners.tcp.mounted.bind": f"{HOST}:{free_port()}"}, text=text))
        return self.nodes[-1].start(ready)

    def running(self):
        return [node for node in self.nodes if node.process]

    def node(self, index):
        """That node, or another one while it is stopped."""
        return self.nodes[index] if self.nodes[index].process else self.running()[0]

    def address(self, index, listener):
        return HOST, int(self.node(index).settings[f"listeners.tcp.{listener}.bind"].split(":")[1])

    def stop(self, indexes, number):
        self.check_processes()
        nodes = [self.nodes[index] for index in indexes]
        for node in nodes:
            node.process.send_signal(number)
        for node in nodes:
            code = node.process.wait(HANG_DEADLINE_S)
            assert code == (-number if number == signal.SIGKILL else 0), f"{node.folder.name} ended with {code}"
            node.process = None
        assert not self.faults(), "a log shows a fault"

    def start(self, shards):
        for index, count in shards.items():
            self.nodes[index].settings["node.shards"] = count
            self.nodes[index].spawn()
        until(lambda: self.responds("/api/v5/log/level"), "all nodes serve their API", HANG_DEADLINE_S)

    def responds(self, path):
        self.check_processes()
        return all(node.ready(path) for node in self.running())

    def check_processes(self):
        for node in self.running():
            assert node.process.poll() is None, f"{node.folder.name} ended with {node.process.returncode}"

    def check_data(self):
        for node in self.nodes:
            command = [binary(), "data", "check", "--data-dir", node.settings["node.data_dir"]]
            result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=HANG_DEADLINE_S)
            assert result.returncode == 0, f"skein data check:\n{result.stdout}{result.stderr}"

    def faults(self):
        return [f"{node.folder.name}: {found:.1000}" for node in self.nodes for found in FAULT.findall(node.log())[:3]]

    def close(self):
        for node in self.nodes:
            node.kill()
        self.sink.shutdown()
        self.sink.server_close()
