"""Devices are listed and removed while a cluster loses a node."""

import json
import urllib.error

import pytest

import wire
from broker import until
from replicated import connect, form, lose, wait_until_replicated, wait_until_settled

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
REMOVE = "/devices/remove/bulk"


def api(node, method, path, body=None):
    try:
        return json.loads(node.ask(method, f"/api/v5{path}", body, timeout=60) or "{}")
    except urllib.error.HTTPError as error:
        return json.loads(error.read())


def column(node, path, name):
    return [row[name] for row in api(node, "GET", path)["data"]]


def test_devices_outlive_a_lost_node_and_an_incomplete_removal_is_repeated(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"authentication": [{"backend": "built_in_database"}]})
    ids = [f"{group}{number}" for group in "ab" for number in range(10)]
    devices = api(nodes[0], "POST", "/devices", {"ids": ids})["data"]
    generate = "/authentication/password_based:built_in_database/generate_users"
    password = api(nodes[1], "POST", generate, {"user_ids": ["watcher"]})["data"][0]["password"]
    for node in nodes:
        until(lambda node=node: column(node, "/devices", "clientid") == ids, "the devices are replicated")
    for index, device in enumerate(devices):
        name = device["clientid"]
        will = wire.Will(f"d/{name}", qos=1, retain=True)
        client = connect(nodes[index % 3], name, user=name, password=device["password"].encode(), will=will)
        client.publish(f"d/{name}", b"on", qos=1, retain=True)
        client.publish("$delayed/600/reports", qos=1)
        if name.startswith("b"):
            client.disconnect()
    watcher = connect(nodes[1], "watcher", props={}, user="watcher", password=password.encode())
    watcher.subscribe(("d/+", 0))
    assert watcher.payloads(20) == [b"on"] * 20
    until(lambda: len(column(nodes[0], "/mqtt/retainer/messages", "topic")) == 20, "the messages are replicated")

    answer = api(nodes[0], "POST", REMOVE, {"prefix": "a", "retained": "d/${clientid}"})
    assert [answer.get(it) for it in ("devices", "sessions", "connected", "retained_messages")] == [10] * 4, answer
    assert answer["delayed_messages"] == len(column(nodes[2], "/mqtt/delayed/messages", "topic")) == 10
    for node in nodes:
        assert api(node, "POST", f"{REMOVE}?dry_run=true", {"ids": ["b0", "typo"]})["unknown"] == ["typo"]
    for node in nodes:
        until(lambda node=node: len(column(node, "/mqtt/retainer/messages", "topic")) == 10, "they are deleted")
        api(node, "POST", "/publish", {"topic": "d/last", "payload": "no will came first", "qos": 1})
        assert watcher.payloads(1) == [b"no will came first"]
    watcher.disconnect()

    # The node that has seen the most devices.
    seen_by = [it["node"] for it in column(nodes[0], "/devices?state=offline", "presence")]
    lost = max(nodes, key=lambda node: seen_by.count(node.settings["node.name"]))
    rest = [node for node in nodes if node is not lost]
    api(rest[0], "POST", "/devices", {"ids": ["spare"]})
    wait_until_replicated(nodes)
    lose(lost)
    answer = api(rest[0], "POST", REMOVE, {"prefix": "b0"})
    assert answer["code"] == "SERVICE_UNAVAILABLE", answer
    assert column(rest[0], "/devices?state=revoked", "clientid") == ["b0"]
    user = "/authentication/password_based:built_in_database/users/spare"
    assert api(rest[0], "DELETE", f"{user}?disconnect=true") == {}
    assert api(rest[0], "GET", user)["code"] == "NOT_FOUND"

    command = ("cluster", "remove", lost.settings["node.name"], "--config", str(rest[0].config_file()))
    until(lambda: rest[0].cli(*command).returncode == 0, "the node is removed", 60, 0.5)
    wait_until_settled(rest)
    for node in rest:
        until(lambda node=node: column(node, "/devices?missing=0s", "clientid") == ids[11:], "none is forgotten")
    assert None in [it["ip_address"] for it in column(rest[0], "/devices?state=offline", "presence")]
    assert until(lambda: api(rest[0], "POST", REMOVE, {"prefix": "b"}).get("credentials"), "it is complete") == 10
    assert column(rest[0], "/devices", "clientid") == column(rest[1], "/clients", "clientid") == []
