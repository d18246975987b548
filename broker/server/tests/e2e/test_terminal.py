"""Text that clients chose cannot control the operator's terminal, on which a kick asks first."""

import json
import os
import subprocess

import pytest

import wire
from broker import binary
from test_api import run

pytestmark = [pytest.mark.skein, pytest.mark.management]


def test_a_client_id_is_escaped_and_json_keeps_its_value(broker):
    name = "left\u202eright"
    broker.client(name)
    assert r"left\u202eright" in run(broker, "clients", "list")
    listed = run(broker, "clients", "list", "--json")
    assert listed.isascii() and json.loads(listed)["clientid"] == name


def test_a_payload_is_escaped_on_a_terminal_only(broker):
    payload = b"\x1b[2J\xc2\x9b\xff"
    broker.client("publisher").publish("a", payload, qos=1, retain=True)
    command = [binary(), "retained", "show", "a", "--config", str(broker.config_file())]
    assert subprocess.run(command, check=True, capture_output=True, timeout=20).stdout == payload
    screen, terminal = os.openpty()
    try:
        subprocess.run(command, check=True, stdout=terminal, timeout=20)
        expected, shown = rb"\u001b[2J\u009b\xff", b""
        while len(shown) < len(expected) and expected.startswith(shown):
            shown += os.read(screen, 100)
        assert shown == expected
    finally:
        os.close(screen)
        os.close(terminal)


def test_a_kick_asks_before_it_discards_messages(broker):
    client = broker.client("c", clean=False, props={"session_expiry": 600})
    client.subscribe(("t", 1))
    broker.client("publisher").publish("t", b"unacknowledged", qos=1)
    client.expect(wire.PUBLISH)
    arguments = ["c", "--config", str(broker.config_file())]
    assert broker.cli("clients", "disconnect", *arguments).returncode == 0
    screen, terminal = os.openpty()
    try:
        for answer, code in (b"\n", 1), (b"y\n", 0):
            assert broker.cli("clients", "show", *arguments).returncode == 0
            os.write(screen, answer)
            command = [binary(), "clients", "kick", *arguments]
            assert subprocess.run(command, check=False, stdin=terminal, stderr=terminal, timeout=20).returncode == code
        assert broker.cli("clients", "show", *arguments).returncode == 1
    finally:
        os.close(screen)
        os.close(terminal)
