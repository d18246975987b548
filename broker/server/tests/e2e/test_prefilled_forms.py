"""The dashboard's access forms work as they are prefilled. Those for databases are in `test_databases.py`."""

import json
from pathlib import Path

import pytest

import test_scram
import wire
from backends import Http
from bridges import ok
from broker import Broker
from test_access import token

pytestmark = [pytest.mark.skein, pytest.mark.access]
PREFILLED = Path(__file__).parents[3] / "dashboard/web/src/pages/access/prefilled.snap"
PATHS = {"authenticators": "/authentication", "sources": "/authorization/sources"}
NOT_AUTHORIZED = 0x87


def save_form(broker: Broker, chain: str, kind: str, typed: dict[str, str] | None = None) -> None:
    """Sends what the form sends if the operator types only `typed`."""
    form = next(it for it in json.loads(PREFILLED.read_text())[chain] if kind in it.values())
    ok(broker, "POST", PATHS[chain], form | (typed or {}))


def is_refused(broker: Broker, client_id: str, password: bytes) -> bool:
    client = broker.dial()
    client.send(wire.connect(wire.V5, client_id, user="alice", password=password))
    return client.expect(wire.CONNACK).code in (0x86, NOT_AUTHORIZED)


def assert_serves_alice(broker: Broker, password: bytes, allowed_topic: str) -> None:
    client = broker.client("c", user="alice", password=password)
    assert client.publish(allowed_topic, b"", 1).code < 0x80
    assert client.publish("other", b"", 1).code == NOT_AUTHORIZED
    assert is_refused(broker, "d", b"wrong")


def test_http(broker):
    allowed = [{"username": "alice", "password": "right"}, {"username": "alice", "topic": "t", "action": "publish"}]
    server = Http(lambda fields: {"result": "allow" if any(it.items() <= fields.items() for it in allowed) else "deny"})
    try:
        for chain in PATHS:
            save_form(broker, chain, "http", {"url": server.url()})
        assert_serves_alice(broker, b"right", "t")
    finally:
        server.stop()


def test_client_information_jwt_and_an_acl_file(broker):
    secret = "s" * 32
    save_form(broker, "authenticators", "cinfo")
    save_form(broker, "authenticators", "jwt", {"secret": secret})
    save_form(broker, "sources", "file")
    password = token(secret.encode(), exp=2**32, sub="alice")
    assert_serves_alice(broker, password, "devices/alice/x")
    assert is_refused(broker, "test-1", password)


def test_a_scram_user_connects(broker):
    save_form(broker, "authenticators", "scram")
    (authenticator,) = ok(broker, "GET", "/authentication")
    user = {"user_id": "alice", "password": test_scram.PASSWORD}
    ok(broker, "POST", f"/authentication/{authenticator['id']}/users", user)
    assert test_scram.connect(broker.dial(), "SCRAM-SHA-256", "alice").code == 0
