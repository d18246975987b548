"""`skein why` names the causes of a silent device that its client ID alone does not reveal."""

import json
import socket
import ssl
import subprocess
from contextlib import suppress

import pytest

import transports
import wire
from bridges import ok, rule
from broker import HOST, free_port, until
from raw import DEADLINE

pytestmark = [pytest.mark.skein, pytest.mark.management]
BAD_CREDENTIALS = 0x86


def why(broker, *arguments):
    ran = broker.cli("why", *arguments, "--config", broker.config_file())
    assert (ran.returncode, ran.stderr) == (0, ""), ran
    return ran.stdout


@pytest.mark.config({"node.shards": 2})
def test_a_wrong_client_id_is_found_by_the_user_name_which_is_never_shown(broker):
    enrolled = broker.cli("devices", "enrol", "d1", "d2", "d3", "--json", "--config", broker.config_file())
    for login in map(json.loads, enrolled.stdout.splitlines()[:2]):
        broker.dial().connect("esp32", code=BAD_CREDENTIALS, user=login["username"], password=login["password"])
    for name in ("d1", "d2"):
        said = why(broker, name)
        assert "client esp32" in said and "must use its ID as its client ID" in said and "Times:  1," in said
    assert "No recent problems" in why(broker, "d3")
    broker.dial().connect("other", code=BAD_CREDENTIALS, user="may-be-a-token", password="x")
    assert "may-be-a-token" not in json.dumps(ok(broker, "GET", "/refusals"))


def test_a_payload_that_fails_its_rule(broker, tmp_path):
    rule(broker, 'SELECT payload.temp AS t FROM "t/#"', name="readings")
    broker.client("short").publish("t/short", "temp=21", 1)
    broker.client("long").publish("t/long", "x" * 5000, 1)
    broker.client("good").publish("t/good", '{"clientid":"short","temp":1}', 1)
    until(lambda: len(ok(broker, "GET", "/rules/readings/errors")) == 2, "both errors are recorded")
    for client in ("short", "long"):
        said = why(broker, client)
        assert "The rule readings failed" in said and "JSON" in said and "No recent problems" not in said
    assert [it["topic"] for it in json.loads(why(broker, "short", "--json"))["rule_errors"]] == ["t/short"]
    assert "readings" not in why(broker, "good") + why(broker, "short", "t/other")

    key = tmp_path / "key"
    key.write_text("desk:" + ok(broker, "POST", "/api_key", {"name": "desk", "scopes": ["connections"]})["api_secret"])
    said = why(broker, "short", "--key", key)
    assert "can't be read" in said and "readings" not in said

    noisy = broker.client("noisy")
    for _ in range(10):
        noisy.publish("t/noisy", "?", 1)
    until(lambda: "those of other clients" in why(broker, "short"), "the limit is stated")


def test_a_ca_with_ca_false(start, tmp_path):
    def issue(stem, name, *issuer):
        request = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -addext basicConstraints=CA:FALSE"
        files = ["-subj", f"/CN={name}", "-keyout", f"{stem}.key", "-out", f"{stem}.pem", *issuer]
        subprocess.run(["openssl", *request.split(), *files], cwd=tmp_path, check=True, capture_output=True)

    def refusal(stem, times):
        context = transports.tls()
        context.load_cert_chain(tmp_path / f"{stem}.pem", tmp_path / f"{stem}.key")
        with (
            socket.create_connection((HOST, port), DEADLINE) as plain,
            suppress(ssl.SSLError, ConnectionError),
            context.wrap_socket(plain, server_hostname="localhost") as secured,
        ):
            secured.sendall(wire.connect(client_id="device"))
            assert not secured.recv(1)
        until(lambda: f"Times:  {times}," in why(broker, HOST), "the refusal is recorded")
        return why(broker, "device")

    issue("ca", "ca")
    issue("device", "device", "-CA", "ca.pem", "-CAkey", "ca.key")
    issue("namesake", "ca")
    port, options = free_port(), "listeners.ssl.default.ssl_options"
    trust = {f"{options}.verify": "verify_peer", f"{options}.cacertfile": str(tmp_path / "ca.pem")}
    broker = start(transports.settings("ssl", port) | trust)
    assert "CA:FALSE" in refusal("device", 1)
    assert "not signed by a trusted CA" in refusal("namesake", 2)
