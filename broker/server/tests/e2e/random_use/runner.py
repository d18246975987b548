"""Executes steps, and fails on an abort or a hang. Any response is right, and so is the end of a connection."""

import itertools
import selectors
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import urlopen

import wire
from bridges import CONFIRMED

from .calls import Call
from .connection import PINGRESP, Connection
from .deployment import HANG_DEADLINE_S, Deployment
from .packets import Close, Connect, Send
from .plan import Check, Start, Stop
from .pools import CLIENTS, USERS

# How long a step waits for its response. A slower one overlaps with the next steps, and is due at the next `Check`.
PATIENCE_S = 0.03
# No CONNACK, Server unavailable and Server busy.
TRY_AGAIN = (None, 0x88, 0x89)


class Runner:
    def __init__(self, deployment: Deployment):
        self.deployment = deployment
        self.connects: dict[int, Connect] = {}
        self.connections: dict[int, Connection] = {}
        self.threads = ThreadPoolExecutor(16)
        self.calls = []
        self.counts = Counter()

    def execute(self, step):
        match step:
            case Connect():
                self.connect(step)
            case Send():
                self.send(step)
            case Close():
                if connection := self.open_connection(step.slot):
                    connection.send(step.data)
                    connection.write()
                    connection.close(step.is_reset)
            case Call():
                call = self.threads.submit(request, self.deployment.node(step.node), step)
                self.calls.append((call, step))
                self.exchange(call.done, PATIENCE_S)
            case Stop():
                self.deployment.stop(step.nodes, step.signal)
            case Start():
                self.deployment.start(step.shards)
            case Check():
                self.check()

    def open_connection(self, slot):
        connection = self.connections.get(slot)
        return connection if connection and connection.is_open else None

    def connect(self, step: Connect):
        """The new connection, or None while the listener is closed."""
        self.connects[step.slot] = step
        if previous := self.connections.pop(step.slot, None):
            previous.close()
        with suppress(ConnectionError):
            address = self.deployment.address(step.node, step.listener)
            self.connections[step.slot] = connection = Connection(address, step, self.counts)
            self.exchange(lambda: not connection.owed, PATIENCE_S)
        return self.connections.get(step.slot)

    def send(self, step: Send):
        if connection := self.open_connection(step.slot) or self.connect(self.connects[step.slot]):
            connection.send(step.data, step.response, step.is_damaged)
            self.exchange(lambda: step.response not in connection.owed, PATIENCE_S)

    def exchange(self, condition, timeout, pause=0.002):
        """Serves all connections until `condition` holds, and returns whether it did so in time."""
        deadline = time.monotonic() + timeout
        for wait in itertools.chain([0], itertools.repeat(pause)):
            self.deployment.check_processes()
            with selectors.PollSelector() as selector:
                for connection in filter(None, map(self.open_connection, self.connections)):
                    if connection.unsent:
                        connection.write()
                    selector.register(connection, selectors.EVENT_READ)
                for key, _ in selector.select(wait):
                    key.fileobj.read()
            if (holds := condition()) or time.monotonic() > deadline:
                return holds

    def expect(self, condition, describe):
        assert self.exchange(condition, HANG_DEADLINE_S, 0.05), f"hang: after {HANG_DEADLINE_S} s, {describe()}"

    def owed(self):
        return {slot: connection.owed for slot, connection in self.connections.items() if connection.owed}

    def expect_responses(self):
        self.expect(lambda: not self.owed(), lambda: f"slots wait for (packet type, identifier): {self.owed()}")

    def check(self):
        for connection in self.connections.values():
            connection.send(wire.PING, PINGRESP)
        self.expect_responses()
        for call, step in self.calls:
            self.expect(call.done, lambda step=step: f"no response to {step!r:.300}")
            self.counts[call.result()] += 1
        self.calls.clear()
        self.expect(lambda: self.deployment.responds("/health/live"), lambda: "a node is not live")
        self.expect(lambda: self.deployment.responds("/health/ready"), lambda: "a node is not ready")

    def is_available(self, step: Connect):
        connection = self.connect(step)
        self.expect_responses()
        return connection and connection.connack_code not in TRY_AGAIN

    def finish(self):
        """Checks that no session stays unavailable, and that the nodes stop and leave intact data."""
        nodes = range(len(self.deployment.nodes))
        for node, (user, client) in zip(itertools.cycle(nodes), itertools.product(USERS, CLIENTS)):
            data = wire.connect(wire.V5, client, clean=False, props={"session_expiry": 3600}, user=user, password="x")
            step = Connect(0, node, "default", data, 0)
            self.expect(lambda step=step: self.is_available(step), lambda step=step: f"still unavailable: {step}")
        self.deployment.stop(nodes, signal.SIGTERM)
        self.deployment.check_data()
        for name in ("resumed sessions", "deliveries", "accepted calls"):
            assert self.counts[name], f"the steps had no effect: no {name}"

    def close(self):
        for connection in self.connections.values():
            connection.close()
        self.threads.shutdown(wait=False, cancel_futures=True)


def request(node, call: Call):
    """Makes a call, and names its outcome. `Runner.check` has the deadline."""
    prepared = node.request(call.method, f"/api/v5{call.path}", call.body)
    if call.path.startswith(("/actions/", "/queue/", "/rules/", "/stream/")):
        prepared.headers |= CONFIRMED
    try:
        with urlopen(prepared, timeout=None) as response:
            response.read()
    except HTTPError as error:
        error.close()
        return "refused calls"
    except OSError, HTTPException:
        return "interrupted calls"
    return "accepted calls"
