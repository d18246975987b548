"""The LwM2M gateway: version 1.0 with `coap-node`, and the requests of 1.1 with libcoap's client."""

import json
import subprocess
from pathlib import Path

import pytest

import wire
from broker import HOST, free_port, until
from datagrams import coap_client, gateway, on_first_node, report
from test_api import api
from test_cluster import form, reach

pytestmark = [pytest.mark.skein, pytest.mark.transports]
SCRIPT = Path(__file__).parent.parent / "mqttjs" / "lwm2m-device.cjs"
RESOURCES = {3303: {5700: "Float", 5701: "String"}, 3311: {5850: "Boolean", 5851: "Integer"}}


class Device:
    """A process of `coap-node`."""

    def __init__(self, name):
        self.process = subprocess.Popen(
            ["node", SCRIPT, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def call(self, *line):
        print(json.dumps(line), file=self.process.stdin, flush=True)
        return self.output()["result"]

    def output(self):
        return json.loads(self.process.stdout.readline())


@pytest.fixture
def device():
    made = Device("dev")
    yield made
    made.process.kill()
    made.process.communicate()


def definitions(folder):
    """A folder of object definitions."""
    (folder / "xml").mkdir()
    for number, resources in RESOURCES.items():
        items = "".join(f'<Item ID="{key}"><Type>{kind}</Type></Item>' for key, kind in resources.items())
        text = f"<LWM2M><Object><ObjectID>{number}</ObjectID><Resources>{items}</Resources></Object></LWM2M>"
        (folder / "xml" / f"{number}.xml").write_text(text)
    return {"xml_dir": str(folder / "xml")}


def application(broker):
    peer = broker.client("application")
    peer.subscribe(("lwm2m/dev/up/#", 1))
    return peer


def command(peer, kind, **data):
    """The `data` of the response."""
    request = json.dumps({"reqID": 7, "msgType": kind, "data": data})
    peer.send(wire.publish("lwm2m/dev/dn/command", request, 1, peer.next_id()))
    # A response from another node can overtake the PUBACK.
    answer, is_acknowledged = None, False
    while not (answer and is_acknowledged):
        packet = peer.recv()
        if packet.kind == wire.PUBACK and packet.packet_id == peer.last_id:
            is_acknowledged = True
            continue
        assert packet.kind == wire.PUBLISH and not answer, packet
        peer.acknowledge(packet)
        if (body := json.loads(packet.payload))["msgType"] != "ack":
            answer = packet.topic, body
    assert (answer[0], answer[1]["reqID"], answer[1]["msgType"]) == ("lwm2m/dev/up/resp", 7, kind)
    return answer[1]["data"]


def values(data):
    return {item["path"]: item["value"] for item in data["content"]}


@pytest.mark.parametrize("shards", [1, 2])
def test_every_operation(start, device, tmp_path, shards):
    settings, port = gateway("lwm2m", definitions(tmp_path) | {"update_msg_publish_condition": "always"})
    peer = application(start(settings | {"node.shards": shards}))
    assert device.call("register", HOST, port) == {"status": "2.01"}
    topic, registration = report(peer)
    assert (topic, registration["msgType"], registration["data"]["lt"]) == ("lwm2m/dev/up/resp", "register", 300)
    assert {"/3/0", "/3303/0"} <= set(registration["data"]["objectList"])

    assert values(command(peer, "read", path="/3/0/0")) == {"/3/0/0": "Acme"}
    assert values(command(peer, "read", path="/3303/0")) == {"/3303/0/5700": 21.5, "/3303/0/5701": "Cel"}
    assert command(peer, "read", path="/3303/9")["codeMsg"] == "not_found"
    assert command(peer, "write", path="/3311/0/5851", type="Integer", value=300)["code"] == "2.04"
    assert values(command(peer, "read", path="/3311/0/5851", format="text")) == {"/3311/0/5851": 300}
    assert command(peer, "write-attr", path="/3311/0/5851", pmin=0, pmax=600)["code"] == "2.04"
    assert "pmax=600" in command(peer, "discover", path="/3311/0/5851")["content"][0]
    assert command(peer, "execute", path="/3/0/4")["code"] == "2.04"
    assert device.output() == {"event": "reboot"}

    assert values(command(peer, "observe", path="/3311/0/5851")) == {"/3311/0/5851": 300}
    device.call("write", 3311, 0, 5851, 42)
    topic, notification = report(peer)
    assert (topic, notification["reqID"], values(notification["data"])) == (
        "lwm2m/dev/up/notify",
        7,
        {"/3311/0/5851": 42},
    )

    # Each update and the deregistration come from a new port.
    assert device.call("update", {"lifetime": 600}) == {"status": "2.04"}
    assert report(peer)[1]["data"]["lt"] == 600
    assert values(command(peer, "read", path="/3/0/0")) == {"/3/0/0": "Acme"}
    assert device.call("deregister") == {"status": "2.02"}


def test_commands_by_rest(start, device):
    settings, port = gateway("lwm2m")
    broker = start(settings)
    assert device.call("register", HOST, port) == {"status": "2.01"}
    client = "/gateways/lwm2m/clients/dev"
    listed = api(broker, "GET", client)[1]
    assert (listed["endpoint_name"], listed["lifetime"]) == ("dev", 300)
    assert api(broker, "POST", f"{client}/read?path=/3/0/0") == (200, None)
    found = until(
        lambda: api(broker, "GET", f"{client}/lookup?action=read&path=/3/0/0")[1].get("content"), "the device answers"
    )
    assert found == [{"path": "/3/0/0", "value": "Acme"}]
    assert api(broker, "POST", f"{client}/read?path=/x")[0] == 400
    assert device.call("deregister") == {"status": "2.02"}
    until(lambda: api(broker, "GET", client)[0] == 404, "the device leaves the list")


def test_bootstrap_leads_to_a_registration(start, device):
    settings, port = gateway("lwm2m", {"bootstrap.enable": True})
    settings["gateway.lwm2m.bootstrap.server_uri"] = f"coap://{HOST}:{port}"
    peer = application(start(settings))
    assert device.call("bootstrap", HOST, port) == {"status": "2.04"}
    assert device.output() == {"event": "bootstrapped"}
    kinds = []
    while "register" not in kinds:
        kinds.append(report(peer)[1]["msgType"])
    assert [kind for kind in kinds if kind != "ack"][:4] == ["bootstrap", "delete", "write", "write"]


def test_send_of_version_1_1(start):
    settings, port = gateway("lwm2m")
    peer = application(start(settings))
    base, source = f"coap://{HOST}:{port}", ["-a", HOST, "-p", str(free_port()), "-m", "post"]
    assert coap_client(*source, "-t", "40", "-e", "</3/0>", f"{base}/rd?ep=dev&lwm2m=1.1&lt=60&Q") == ""
    assert report(peer)[1]["data"]["lwm2m"] == "1.1"
    assert coap_client(*source, "-t", "110", "-e", '[{"n":"/3/0/9","v":95}]', f"{base}/dp") == ""
    assert report(peer) == (
        "lwm2m/dev/up/notify",
        {"msgType": "send", "data": {"content": [{"path": "/3/0/9", "value": 95}]}},
    )


def test_a_bad_definition_names_its_file(idle, tmp_path):
    settings, _ = gateway("lwm2m", definitions(tmp_path))
    (tmp_path / "xml" / "broken.xml").write_text("<LWM2M>")
    idle.settings |= settings
    idle.spawn()
    assert idle.process.wait(20) != 0
    assert "broken.xml: invalid XML" in idle.log()


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_across_a_cluster(start, device, tmp_path, idle):
    settings, port = gateway("lwm2m")
    nodes = form(on_first_node(start, settings), tmp_path, idle)
    peer, local = application(nodes[1]), nodes[0].client("local")
    reach(local, peer, "lwm2m/dev/up/probe")
    # With a subscriber on the gateway's node, the route exists before the device does.
    local.subscribe(("lwm2m/dev/dn/#", 0))
    reach(peer, local, "lwm2m/dev/dn/probe")
    assert device.call("register", HOST, port) == {"status": "2.01"}
    assert report(peer)[1]["msgType"] == "register"
    assert values(command(peer, "read", path="/3/0/0")) == {"/3/0/0": "Acme"}
