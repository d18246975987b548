"""Tokens whose keys somebody publishes and changes."""

import base64
import json
import time

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

import wire
from backends import Http
from broker import until
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.access]
BAD_USER_NAME_OR_PASSWORD, SERVER_UNAVAILABLE = 0x86, 0x88


def encode(data) -> str:
    data = json.dumps(data).encode() if isinstance(data, dict) else data
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Issuer:
    """Signs tokens, and publishes its keys with those that it had before."""

    def __init__(self):
        self.keys = {}

    def change(self, name):
        self.name, self.keys[name] = name, ec.generate_private_key(ec.SECP256R1())

    def published(self) -> dict:
        numbers = {name: key.public_key().public_numbers() for name, key in self.keys.items()}
        return {"keys": [{"kty": "EC", "crv": "P-256", "kid": name, "x": encode(it.x.to_bytes(32, "big")), "y": encode(it.y.to_bytes(32, "big"))} for name, it in numbers.items()]}

    def public(self) -> str:
        """The public half of the key that signs now."""
        key = self.keys[self.name].public_key()
        return key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()

    def token(self, **claims) -> bytes:
        signed = f"{encode({'alg': 'ES256', 'kid': self.name})}.{encode(claims)}"
        r, s = decode_dss_signature(self.keys[self.name].sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
        return f"{signed}.{encode(r.to_bytes(32, 'big') + s.to_bytes(32, 'big'))}".encode()


@pytest.mark.core
def test_keys_are_fetched_and_kept(start):
    issuer = Issuer()
    issuer.change("first")
    server = Http(lambda _: issuer.published())
    known = {"mechanism": "jwt", "endpoint": server.url("/keys"), "verify_claims": {"sub": "${username}"}, "http": {"headers": {"x-who": "skein"}}}
    known["refresh_interval"] = "10s"
    try:
        broker = start({"authentication": [known]})
        broker.expect_log("A backend does not answer")
        for number in range(5):
            broker.client(f"c{number}", user="alice", password=issuer.token(sub="alice"))
        broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=issuer.token(sub="alice"))
        broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=b"no token")
        assert [path for path, _, _ in server.asked] == ["/keys"] and server.asked[0][1]["x-who"] == "skein"
        stranger = Issuer()
        stranger.change("first")
        broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=stranger.token(sub="alice"))
    finally:
        server.stop()
    # Whoever was known before is known while nobody publishes anything.
    broker.client("e", user="alice", password=issuer.token(sub="alice"))


def test_keys_change_while_the_broker_runs(start):
    issuer = Issuer()
    issuer.change("first")
    server = Http(lambda _: issuer.published())
    known = {"mechanism": "jwt", "endpoint": server.url("/keys"), "verify_claims": {"sub": "${username}"}}
    # Who comes again and again with a token that is not known yet does not guess.
    broker = start({"authentication": [known], "authentication_settings.wrong_passwords.delay": "0s"})

    def code(token) -> int:
        client = broker.dial()
        client.send(wire.connect(wire.V5, "c", user="alice", password=token))
        return client.expect(wire.CONNACK).code

    try:
        first = issuer.token(sub="alice")
        assert code(first) == 0
        issuer.change("second")
        second = issuer.token(sub="alice")
        assert code(second) == 0, "the new key is fetched at once"
        assert code(first) == 0, "it is published still"
        del issuer.keys["first"]
        issuer.change("third")
        # Unknown keys cause a fetch at most every ten seconds.
        until(lambda: code(issuer.token(sub="alice")) == 0, "the third key is fetched", 20, pause=0.2)
        assert code(second) == 0
        assert code(first) == BAD_USER_NAME_OR_PASSWORD, "its key is withdrawn"
        assert len(server.asked) <= 5, "not for each client"
    finally:
        server.stop()


def test_without_keys_nobody_is_known(start):
    server = Http(lambda _: 500)
    try:
        broker = start({"authentication": [{"mechanism": "jwt", "endpoint": server.url()}]})
        issuer = Issuer()
        issuer.change("first")
        broker.dial().connect("c", code=SERVER_UNAVAILABLE, user="alice", password=issuer.token(sub="alice"))
    finally:
        server.stop()


def test_an_empty_key_set_does_not_replace_the_keys(start):
    issuer, stranger = Issuer(), Issuer()
    issuer.change("first")
    stranger.change("unknown")
    sets = [{"keys": []}, issuer.published()]
    server = Http(lambda _: sets.pop())
    try:
        broker = start({"authentication": [{"mechanism": "jwt", "endpoint": server.url(), "verify_claims": {"aud": "mqtt"}}]})
        broker.expect_log("the set has no signing keys")
        broker.client("c", user="alice", password=issuer.token(aud="mqtt"))
        broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=stranger.token(aud="mqtt"))
        assert not sets, "the unknown key has caused a fetch"
        broker.client("e", user="alice", password=issuer.token(aud="mqtt"))
        until(lambda: "the set has no signing keys" in broker.log(), "the log warns")
    finally:
        server.stop()


def test_the_audit_log_names_the_claim_that_refuses_a_token(start, tmp_path):
    issuer = Issuer()
    issuer.change("first")
    (tmp_path / "key.pem").write_text(issuer.public())
    broker = start({"authentication": [{"mechanism": "jwt", "public_key_file": str(tmp_path / "key.pem"), "verify_claims": {"aud": "mqtt"}}]})
    broker.client("c", user="alice", password=issuer.token(aud=["account", "mqtt"], nbf=time.time() + 10, acl=None))
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=issuer.token(aud=["payroll"]))
    (denial,) = until(lambda: api(broker, "GET", "/audit?kind=denial")[1]["data"], "the denial is recorded")
    assert denial["reason"] == "`authentication[0]` refuses it: the token's claim `aud` does not match `verify_claims`"
