"""The defaults of an MQTT bridge lose nothing, and a cluster receives each message of a source once."""

import socket
import socketserver
import threading

import pytest

import wire
from bridges import action, await_metrics, await_status, connector, ok, republish, rule, source
from broker import HOST, until
from replicated import PERSISTENT, connect, form, store_session, wait_until_replicated

pytestmark = [pytest.mark.skein, pytest.mark.integration]

SOURCE = "/sources/mqtt:s"


def subscribe(site, hub, **settings):
    """Takes the hub's `down/#` to the stored session `device`."""
    store_session(site, "device", ("down/#", 1))
    connector(site, "mqtt", {"server": f"{HOST}:{hub.port}"} | settings)
    source(site, "mqtt", {"topic": "down/#"})
    rule(site, 'SELECT * FROM "$bridges/mqtt:s"', republish("${topic}"))


def sessions(hub):
    return [row["clientid"] for row in ok(hub, "GET", "/clients")["data"] if row["clientid"].startswith("skein:s:")]


def await_filters(hub, *filters):
    until(lambda: tuple(row["topic"] for row in ok(hub, "GET", "/subscriptions")["data"]) == filters, filters, 40)


def send(hub, name):
    payloads = [b"%s %d" % (name, number) for number in range(20)]
    hub.client().publish_many(("down/1", payload) for payload in payloads)
    return payloads


def test_sites_with_the_same_settings_each_get_what_was_published_during_their_restart(start):
    hub, *sites = start(), start(), start()
    for site in sites:
        subscribe(site, hub)
    await_filters(hub, "down/#", "down/#")
    for site in sites:
        site.kill()
    payloads = send(hub, b"missed")
    for site in sites:
        assert site.start().client("device", **PERSISTENT).payloads(20) == payloads


def test_the_filter_of_former_settings_leaves_the_session(start):
    hub, site = start(), start()
    subscribe(site, hub)
    await_filters(hub, "down/#")
    ok(site, "PUT", SOURCE, {"connector": "c", "parameters": {"topic": "down/+"}})
    await_filters(hub, "down/+")


def test_a_session_under_the_node_name_is_drained_first_and_ended(start):
    hub, site = start(), start({"node.name": "site"})
    subscribe(site, hub, clean_start=False, enable=False)
    site.stop()
    # What version 0.6.0 leaves behind.
    (site.folder / "data/installation.json").unlink()
    former = store_session(hub, "skein:s:site", ("down/#", 1))
    payloads = send(hub, b"queued")
    ok(site.start(), "PUT", "/connectors/mqtt:c", {"server": f"{HOST}:{hub.port}", "clean_start": False})
    until(lambda: former not in sessions(hub), "the former session is ended")
    payloads += send(hub, b"new")
    assert site.client("device", **PERSISTENT).payloads(40) == payloads


@pytest.mark.cluster
def test_a_cluster_receives_each_message_once_also_after_its_subscriber_fails(start, tmp_path, idle):
    hub, nodes = start(), form(start, tmp_path, idle, shards=(1, 1, 1))
    for node in nodes:
        node.expect_log("bridge_down")
    subscribe(nodes[0], hub)
    for node in nodes:
        await_status(node, f"{SOURCE}?node={node.settings['node.name']}")
    await_filters(hub, "down/#")
    [session] = sessions(hub)
    payloads = send(hub, b"before")
    await_metrics(nodes[0], SOURCE, {"received": 20})
    until(lambda: ok(hub, "GET", f"/clients/{session}")["inflight_cnt"] == 0, "they are acknowledged")

    def received(node):
        return ok(node, "GET", f"{SOURCE}/metrics?node={node.settings['node.name']}")["metrics"]["received"]

    [subscriber] = filter(received, nodes)
    wait_until_replicated(nodes)
    subscriber.kill()
    subscriber.process = None
    payloads += send(hub, b"during")
    survivor = next(node for node in nodes if node is not subscriber)
    await_metrics(survivor, SOURCE, {"received": 20})
    device = connect(survivor, "device")
    assert device.payloads(40) == payloads
    device.quiet()
    assert sessions(hub) == [session]


def test_a_message_that_the_other_broker_refuses_waits_for_its_permission(start):
    hub, site = start({"authorization.sources": [{"type": "built_in_database"}]}), start()
    hub.expect_log("denied")

    def allow(operation):
        done = hub.cli("acl", "add", f"allow all {operation} up", "--config", str(hub.config_file()))
        assert done.returncode == 0, done.stderr

    allow("subscribe")
    backend = hub.client("backend")
    backend.subscribe(("up", 1))
    connector(site, "mqtt", {"server": f"{HOST}:{hub.port}"})
    action(site, "mqtt", {"topic": "up", "payload": "${payload}"})
    rule(site, 'SELECT * FROM "t"', "mqtt:a")
    site.client("sensor").publish("t", "kept", 1)
    await_status(site, "/actions/mqtt:a", "disconnected", "NotAuthorized")
    allow("publish")
    assert backend.message().payload == b"kept"


class Only311(socketserver.BaseRequestHandler):
    """Passes MQTT 3.1.1 on to the server's `hub`, and answers any other CONNECT with its `refusal`."""

    def handle(self):
        first = self.request.recv(1000)
        if b"MQTT\x04" not in first:
            self.request.sendall(self.server.refusal)
            return
        with socket.create_connection(self.server.hub) as hub:
            hub.sendall(first)
            threading.Thread(target=self.copy, args=(hub, self.request), daemon=True).start()
            self.copy(self.request, hub)

    @staticmethod
    def copy(sender, receiver):
        try:
            while data := sender.recv(65536):
                receiver.sendall(data)
        except OSError:
            pass


@pytest.mark.parametrize("refusal", [b"\x20\x02\x00\x01", b""], ids=["connack", "close"])
def test_a_broker_that_speaks_only_3_1_1_is_reached(start, refusal):
    hub, site = start(), start()
    backend = hub.client("backend")
    backend.subscribe(("up", 1))
    with socketserver.ThreadingTCPServer((HOST, 0), Only311) as old:
        old.hub, old.refusal, old.daemon_threads = hub.address, refusal, True
        threading.Thread(target=old.serve_forever, daemon=True).start()
        connector(site, "mqtt", {"server": f"{HOST}:{old.server_address[1]}"})
        action(site, "mqtt", {"topic": "up", "payload": "${payload}"})
        rule(site, 'SELECT * FROM "t"', "mqtt:a")
        site.client("sensor").send(wire.publish("t", "x", props=[("user", ("k", "v")), ("message_expiry", 60)]))
        assert backend.message().payload == b"x"
        old.shutdown()
