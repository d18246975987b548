"""A tenant's API key reaches only its tenant, whose devices are enrolled with it."""

import csv
import json
import re
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

import wire
from broker import DEADLINE, until
from replicated import PERSISTENT, connect, form

pytestmark = [pytest.mark.skein, pytest.mark.access]
REFUSED = 0x86
# The formula would put the device `x-globex` of any tenant into `globex`.
ATTRIBUTE = {"mqtt.client_attrs_init": [{"set_as_attr": "tenant", "expression": "nth(2, tokens(username, '-'))"}]}
USERS = {"authentication": [{"backend": "built_in_database"}]}
ISOLATED = USERS | ATTRIBUTE | {"tenants.attribute": "tenant", "tenants.isolate": True}
GENERATE = "/authentication/password_based:built_in_database/generate_users"

# Each operation that is open to a tenant's key, with the query or body that aims it at a client ID and a topic.
OPEN = {
    "GET /clients": "?like_clientid={clientid}",
    "GET /clients_v2": "?clientid={clientid}&sort=mqueue_len",
    "GET /clients/{clientid}": "",
    "GET /clients/{clientid}/subscriptions": "",
    "GET /clients/{clientid}/mqueue_messages": "?payload=base64",
    "GET /clients/{clientid}/inflight_messages": "",
    "GET /devices": "?prefix={clientid}",
    "GET /devices/{clientid}": "",
    "GET /mqtt/retainer/messages": "?topic={topic}&payload=true",
    "GET /mqtt/retainer/message/{topic}": "",
    "GET /mqtt/retainer/tree": "?search={topic}",
    "GET /subscribe": "?topic={topic}&duration=50ms",
    "GET /tenants/{name}": "",
    "GET /clients/{clientid}/mqueue_messages/{msgid}": "",
    "GET /request/{id}": "",
    "DELETE /request/{id}": "",
    "DELETE /clients/{clientid}/mqueue_messages/{msgid}": "",
    "POST /clients/{clientid}/disconnect": "",
    "DELETE /clients/{clientid}": "",
    "POST /clients/kickout/bulk": ["{clientid}"],
    "POST /devices/{clientid}/revoke": "",
    "POST /devices/remove/bulk": {"ids": ["{clientid}"], "retained": "${clientid}/#"},
    "POST /devices": {"ids": ["{clientid}", ""]},
    "DELETE /mqtt/retainer/message/{topic}": "",
    "DELETE /mqtt/retainer/messages": "?topic={topic}",
    "POST /publish": {"topic": "{topic}", "payload": "", "qos": 1, "retain": True},
    "POST /publish/bulk": [{"topic": "{topic}", "payload": "", "qos": 1, "retain": True}],
    "POST /request": {"topic": "{topic}", "payload": "x", "response_topic": "r"},
    "POST /logout": "",
}
LISTS = ("/clients", "/clients?sort=mqueue_len", "/devices", "/mqtt/retainer/messages", "/mqtt/retainer/tree")


def call(node, method, path, body=None, key=None, headers=None):
    """The status and the text of the response."""
    request = node.request(method, f"/api/v5{path}", body, key)
    request.headers.update(headers or {})
    try:
        with urllib.request.urlopen(request, timeout=DEADLINE) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def ok(node, method, path, body=None, key=None, headers=None):
    status, text = call(node, method, path, body, key, headers)
    assert status < 300, text
    return json.loads(text or "null")


def key_of(nodes, tenant):
    key = f"{tenant}:" + ok(nodes[0], "POST", "/api_key", {"name": tenant, "tenant": tenant})["api_secret"]
    until(lambda: all(call(it, "GET", "/devices", key=key)[0] == 200 for it in nodes), "all nodes know the key")
    return key


def login(device):
    return {"user": device["username"], "password": device["password"].encode()}


def connack(node, client_id, device):
    with node.dial() as client:
        client.send(wire.connect(wire.V5, client_id, **login(device)))
        return client.expect(wire.CONNACK).code


def populate(nodes, key, ids):
    """Gives each device an offline session with a queued message, and a retained message."""
    for device in ok(nodes[0], "POST", "/devices", {"ids": ids}, key)["data"]:
        name = device["clientid"]
        client = connect(nodes[0], name, **login(device), **PERSISTENT)
        client.subscribe((f"{name}/state", 1))
        client.disconnect()
        ok(nodes[0], "POST", "/publish", {"topic": f"{name}/state", "payload": name, "qos": 1, "retain": True}, key)

    def is_complete(node):
        clients, devices, retained = (ok(node, "GET", LISTS[index], key=key)["data"] for index in (0, 2, 3))
        queued = sum(it["mqueue_len"] for it in clients if not it["connected"])
        return queued == len(retained) == sum(it["state"] == "offline" for it in devices) == len(ids)

    until(lambda: all(map(is_complete, nodes)), "all nodes have the tenant's data")


def aim(node, key, operation, names):
    def fill(text, encode):
        return re.sub(r"(?<!\$)\{(\w+)\}", lambda it: encode(names[it[1]]), text)

    method, path = operation.split()
    more, body = OPEN[operation], None
    if not isinstance(more, str):
        more, body = "", json.loads(fill(json.dumps(more), str))
    status, text = call(node, method, fill(path + more, lambda it: quote(it, safe="")), body, key)
    return status, re.sub(r'"id":"\w+"', "", text) if method == "POST" else text


def pages(node, key, path):
    """Each page of one row, with its cursor."""
    found, query = [], "?limit=1"
    while True:
        found.append(ok(node, "GET", path + query, key=key))
        if not (cursor := found[-1].get("meta", found[-1]).get("cursor")):
            return found
        query = f"?limit=1&cursor={quote(cursor, safe='')}"


def names_of(node, key, clientid):
    """The names of a device, of its queued message and of a command that waits for it."""
    topic = f"{clientid}/state"
    command = ok(node, "POST", "/request", {"topic": topic, "payload": "x", "wait": False}, key)
    msgid = ok(node, "GET", f"/clients/{clientid}/mqueue_messages", key=key)["data"][0]["msgid"]
    return {"clientid": clientid, "topic": topic, "msgid": msgid, "id": command["id"], "name": key.split(":")[0]}


def view(node, key, own):
    # Usage changes with the key's own requests.
    stable = [it for it in OPEN if it.startswith("GET") and it not in ("GET /subscribe", "GET /tenants/{name}")]
    reads = [aim(node, key, it, own) for it in stable]
    lists = [ok(node, "GET", it, key=key) for it in LISTS]
    return reads, lists, [pages(node, key, it) for it in LISTS if "?" not in it]


@pytest.mark.stable_cluster
def test_every_operation_keeps_two_tenants_apart_on_three_nodes(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, ISOLATED | {"api.max_request_rate": "infinity"}, shards=(1, 2, 1))
    acme, other = key_of(nodes, "acme"), key_of(nodes, "acme2")
    operations = {
        f"{method.upper()} {path}": operation
        for path, methods in ok(nodes[0], "GET", "/openapi.json", key=acme)["paths"].items()
        for method, operation in methods.items()
    }
    assert {name for name, it in operations.items() if "A tenant's key may call" in json.dumps(it)} == set(OPEN)
    public = {name for name, it in operations.items() if it.get("security") == [{}]}
    assert len(public) < 10
    for name in sorted(operations.keys() - OPEN.keys() - public):
        method, path = re.sub(r"\{\w+\}", "1", name).split()
        status, text = call(nodes[1], method, path, {}, acme)
        assert (status, "a tenant's key may not" in text) == (403, True), name
    assert ok(nodes[0], "GET", "/status", key=acme) == ok(nodes[0], "GET", "/status", key="")
    for path in "/metrics", "/cluster", "/log/level":
        with pytest.raises(urllib.error.HTTPError, match="403"):
            nodes[0].ask("GET", path, key=acme)

    populate(nodes, acme, ["a", "b", "same"])
    own = names_of(nodes[0], acme, "same")
    guesses = [("secret", "secret/state"), ("tenant:acme2:same", "tenants/acme2/same/state"), ("2:", "acme2")]

    def attempts(ids):
        every = [ids | {"name": "acme2", "clientid": clientid, "topic": topic} for clientid, topic in guesses]
        return {(it, names["clientid"]): aim(nodes[1], acme, it, names) for it in OPEN for names in every}

    alone = view(nodes[2], acme, own), attempts({it: "0" * len(own[it]) for it in ("id", "msgid")})
    reads, lists, paged = alone[0]
    assert {status for status, _ in reads} == {200}
    assert "tenants/" not in repr(alone[0])
    command = f"skein-request-{own['id']}"
    assert ok(nodes[0], "GET", f"/clients/{command}/mqueue_messages", key=acme)["data"] == []
    assert sorted(row["clientid"] for page in paged[0] for row in page["data"]) == ["a", "b", "same", command]
    assert (lists[0]["meta"]["count"], lists[4]["count"]) == (4, 3)

    populate(nodes, other, ["more", "same", "secret"])
    foreign = names_of(nodes[0], other, "secret")
    theirs = view(nodes[2], other, foreign)
    assert view(nodes[2], acme, own) == alone[0]
    assert attempts(foreign) == alone[1]
    assert ok(nodes[1], "GET", "/tenants/acme", key=acme)["usage"]["sessions"] == 4
    assert call(nodes[1], "GET", "/clients?tenant=acme2", key=acme)[0] == 403
    assert ok(nodes[0], "GET", "/clients?tenant=acme2") == theirs[1][0]

    assert ok(nodes[1], "POST", "/devices/remove/bulk?node=n2", {"prefix": "s"}, acme)["names"] == ["same"]
    assert call(nodes[1], "POST", "/devices/remove/bulk", {"tenant": "acme2"}, acme)[0] == 400
    ok(nodes[1], "POST", "/devices/a/revoke", key=acme)
    ok(nodes[1], "DELETE", "/clients/b", key=acme)
    assert ok(nodes[1], "DELETE", "/mqtt/retainer/messages?topic=%23", key=acme) == {"count": 3}
    assert [it["clientid"] for it in ok(nodes[1], "GET", "/clients", key=acme)["data"]] == [command]
    assert view(nodes[2], other, foreign) == theirs

    def enrol(node, query=""):
        return ok(node, "POST", f"/devices{query}", {"ids": ["new"]}, acme, {"Idempotency-Key": "k"})

    first = enrol(nodes[0])
    until(lambda: all(call(it, "GET", "/devices/new", key=acme)[0] == 200 for it in nodes), "the device is replicated")
    assert enrol(nodes[1]) == enrol(nodes[1], "?node=n2") == first


def test_a_device_is_bound_to_its_tenant_and_its_id(start):
    broker = start(ISOLATED)
    config = ("--config", str(broker.config_file()))
    assert "`tenant`" in broker.cli("devices", "enrol", "d", *config).stderr
    assert "`tenant`" in broker.cli("devices", "enrol", "d", "--tenant", "a:b", *config).stderr
    enrolled = broker.cli("devices", "enrol", "x-globex", "--tenant", "acme", *config)
    [device] = csv.DictReader(enrolled.stdout.splitlines())
    assert connack(broker, "other", device) == connack(broker, device["username"], device) == REFUSED
    client = broker.client("x-globex", **login(device))
    assert [it["clientid"] for it in ok(broker, "GET", "/clients")["data"]] == ["tenant:acme:x-globex"]
    assert "online" in broker.cli("devices", "list", "--tenant", "acme", *config).stdout

    for name, code in ("u-acme", REFUSED), ("u-globex", 0):
        [user] = ok(broker, "POST", GENERATE, {"user_ids": [name]})["data"]
        assert connack(broker, "x-globex", user | {"username": name}) == code
    for tenant, names in ("globex", ["u-globex"]), ("acme", ["tenant:acme:x-globex", "u-acme"]):
        assert ok(broker, "POST", "/devices/remove/bulk?dry_run=true", {"tenant": tenant})["names"] == names
    assert broker.cli("devices", "remove", "x-globex", "--tenant", "acme", "--yes", *config).returncode == 0
    client.expect_disconnect(0x98)
    assert connack(broker, "x-globex", {"username": "u-globex", "password": user["password"]}) == 0


def test_a_removal_spares_the_operators_bans_and_the_delayed_messages_of_siblings(start):
    broker = start(ISOLATED)
    acme = key_of([broker], "acme")
    ok(broker, "POST", "/devices", {"ids": ["1", "2"]}, acme)
    ok(broker, "POST", "/banned", {"as": "clientid", "who": "tenant:acme:1", "reason": "abuse"})
    topics = ["tenants/acme/devices/1/relay/2", "tenants/acme/devices/2/relay/1"]
    for topic in topics:
        ok(broker, "POST", "/publish", {"topic": f"$delayed/600/{topic}", "payload": "x", "qos": 1})

    def delayed():
        return sorted(it["topic"] for it in ok(broker, "GET", "/mqtt/delayed/messages")["data"])

    until(lambda: delayed() == topics, "the messages are stored")
    ok(broker, "POST", "/devices/remove/bulk", {"ids": ["1"]}, acme)
    assert delayed() == topics[1:]
    ok(broker, "POST", "/devices", {"ids": ["1"], "replace": True}, acme)
    assert [(it["who"], it["reason"]) for it in ok(broker, "GET", "/banned")["data"]] == [("tenant:acme:1", "abuse")]


def test_a_key_with_scopes_restores_no_accounts(broker):
    made = ok(broker, "POST", "/api_key", {"name": "k", "role": "administrator", "scopes": ["system"]})
    key, archive = f"k:{made['api_secret']}", ok(broker, "POST", "/data/export")["filename"]
    request = {"filename": archive, "dry_run": True}
    assert call(broker, "POST", "/data/import", request | {"include_access": True}, key)[0] == 403
    assert call(broker, "POST", "/data/import", request, key)[0] == 202


def test_a_key_from_a_file_and_its_token_are_confined_and_need_isolation(start, tmp_path, idle):
    made = idle.cli("keys", "make", "k", "--tenant", "acme")
    assert made.stdout.endswith(":administrator@acme\n")
    (tmp_path / "keys").write_text(made.stdout)
    secret, file = made.stderr.split()[-1], {"api.key_file": str(tmp_path / "keys")}
    shared = start(file)
    assert "tenants.isolate" in call(shared, "GET", "/clients", key=f"k:{secret}")[1]
    assert "tenants.isolate" in call(shared, "POST", "/api_key", {"name": "n", "tenant": "acme"})[1]

    broker = start(file | {"tenants.attribute": "tenant", "tenants.isolate": True})
    token = {"Authorization": "Bearer " + ok(broker, "POST", "/login", {"username": "k", "password": secret})["token"]}
    assert call(broker, "GET", "/api_key", key="", headers=token)[0] == 403
    assert call(broker, "POST", "/devices", {"ids": ["d"]}, "", token)[0] == 400
    assert ok(broker, "GET", "/authentication") == [], "a tenant changes no setting"
    key_of([broker], "acme")
    assert call(broker, "PUT", "/api_key/acme", {"tenant": "other"})[0] == 400
    assert ok(broker, "PUT", "/api_key/acme", {"desc": "x"})["tenant"] == "acme"


MOUNT = "listeners.tcp.default.mountpoint"


@pytest.mark.parametrize(
    ("settings", "arguments"),
    [
        (ISOLATED, ["tenants/acme/commands"]),
        (ISOLATED | {MOUNT: "site/"}, ["site/commands", "--tenant", "acme"]),
        (USERS | ATTRIBUTE | {MOUNT: "of/${client_attrs.tenant}/"}, ["of/acme/commands"]),
    ],
    ids=["isolated", "within", "mounted"],
)
def test_a_mounted_device_replies_on_its_response_topic(start, settings, arguments):
    broker = start(settings)
    [user] = ok(broker, "POST", GENERATE, {"user_ids": ["u-acme"]})["data"]
    device = broker.client("d", user="u-acme", password=user["password"].encode())
    device.subscribe(("commands", 1))
    with ThreadPoolExecutor() as pool:
        command = ("request", arguments[0], "x", *arguments[1:], "--config", str(broker.config_file()))
        ran = pool.submit(broker.cli, *command)
        topic = dict(device.message().props)["response_topic"]
        assert topic.startswith("commands/reply/")
        device.publish(topic, "done")
        assert ran.result().stdout == "done\n"


def test_only_the_same_enrolment_gets_the_same_secrets_also_after_a_restart(broker):
    def enrol(key, label="k", ids=("a", "b")):
        return ok(broker, "POST", "/devices", {"ids": ids, "replace": True}, key, {"Idempotency-Key": label})["data"]

    one, two = (f"{it}:" + ok(broker, "POST", "/api_key", {"name": it})["api_secret"] for it in ("one", "two"))
    first = enrol(one)
    broker.stop()
    broker.start()
    assert enrol(one) == first
    assert connack(broker, "a", first[0]) == 0
    for other in (two,), (one, "other"), (one, "k", ["a"]):
        before = enrol(one)
        assert enrol(*other)[0] != before[0]
    before = enrol(one)
    ok(broker, "POST", "/devices/a/revoke")
    assert enrol(one)[0] != before[0], "a revoked secret never returns"
