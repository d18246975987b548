"""The end of a broker with several shards, as QUIC clients see it."""

import contextlib
import time

import pytest

import transports
from broker import free_port
from test_quic import DONE, Listening

pytestmark = [pytest.mark.skein, pytest.mark.transports]


def test_slow_clients_are_told_too_when_the_broker_stops(idle):
    """Shards without clients wait for the others: else these clients would hear that the broker does not know them."""
    port = free_port()
    idle.settings |= transports.settings("quic", port) | {"node.shards": 3}
    for _ in range(4):
        idle.start()
        listening = Listening.on(idle, port)
        clients = [listening.client(f"slow-{number}") for number in range(2)]
        with contextlib.ExitStack() as still:
            for client in clients:
                # Its thread can't go on, and acknowledges nothing.
                still.enter_context(client.socket.connection.changed)
            idle.process.terminate()
            time.sleep(0.25)
        for client in clients:
            client.expect_disconnect(0x8B)
            assert client.socket.connection.close_code() == DONE
            assert not client.socket.connection.unknown
        assert idle.process.wait(20) == 0
        idle.clients.clear()
