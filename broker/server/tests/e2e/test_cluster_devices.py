"""Every node of a cluster shows and revokes the devices of all nodes."""

import signal
import time

import pytest

from broker import until
from replicated import connect, form, suspend
from test_api import api, run
from test_devices import connack, enrol, reaches
from test_managed import ADMINISTRATIVE_ACTION, BANNED

pytestmark = [pytest.mark.skein, pytest.mark.stable_cluster]


@pytest.mark.variant
def test_devices_are_shown_and_revoked_from_any_node(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"authentication": [{"backend": "built_in_database"}]})
    logins = enrol(nodes[0], "deleted", "left", "stolen")
    for node in nodes:
        for login in logins:
            reaches(node, login["client_id"], "never_connected")
    deleted, left, stolen = (connect(node, **login) for node, login in zip(nodes, logins, strict=True))
    left.publish("t", qos=1)
    left.disconnect()
    for node in nodes:
        reaches(node, "stolen", "online")
        for presence in reaches(node, "left", "offline"), api(node, "GET", "/clients/left/why")[1]["presence"]:
            assert presence["reason"] == "normal" and presence["last_publish_at"]

    def without_session(name):
        owner = reaches(nodes[0], name, "online")["node"]
        return next(node for node in nodes if node.settings["node.name"] != owner)

    run(without_session("stolen"), "devices", "revoke", "stolen")
    stolen.expect_disconnect(ADMINISTRATIVE_ACTION)
    for node in nodes:
        reaches(node, "stolen", "revoked")
        until(lambda node=node: connack(node, logins[2]) == BANNED, "the device is banned")
    until(lambda: api(nodes[0], "GET", "/clients/stolen")[0] == 404, "its session has ended")
    run(without_session("deleted"), "users", "delete", "deleted", "--disconnect")
    deleted.expect_disconnect(ADMINISTRATIVE_ACTION)
    owner = api(nodes[0], "GET", "/clients/left")[1]["node"]
    other = next(node for node in nodes if node.settings["node.name"] != owner)
    run(other, "users", "delete", "left", "--disconnect")
    assert api(other, "GET", "/clients/left")[0] == 404


def test_a_device_connects_to_any_node_as_soon_as_it_is_enrolled(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"authentication": [{"backend": "built_in_database"}]})
    for number in range(6):
        [login] = enrol(nodes[number % 3], f"d{number}")
        assert connack(nodes[(number + 1) % 3], login) == 0
    nodes[1].expect_log("shard_overloaded")
    suspend(nodes[1])
    try:
        started = time.monotonic()
        enrol(nodes[0], "late")
        assert time.monotonic() - started >= 2, "it waits for a live node until the limit"
    finally:
        nodes[1].process.send_signal(signal.SIGCONT)
