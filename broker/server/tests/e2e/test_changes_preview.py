"""A change does what its preview said: conditional writes, confirmations, and the check of a client's permissions."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

import pytest

from bridges import OPEN_ACCESS, action, call, connector, exchange, ok, republish, rule, source
from broker import HOST, free_port, until
from plugins import running
from replicated import form

pytestmark = [pytest.mark.skein, pytest.mark.management]

BUILT_IN = {
    "authentication": [{"backend": "built_in_database"}],
    "authorization.sources": [{"type": "built_in_database"}],
}
AUTHENTICATOR = "/authentication/password_based:built_in_database"
RULES = "/authorization/sources/built_in_database/rules"
PASSWORD = "a long secret"
# One resource of each route that has path parameters.
EXAMPLES = [
    "/actions/mqtt:a",
    "/alarms/webhooks/w",
    "/api_key/k",
    AUTHENTICATOR,
    f"{AUTHENTICATOR}/users/ada",
    "/authorization/sources/built_in_database",
    f"{RULES}/users/ada",
    "/configs/authentication",
    "/connectors/mqtt:c",
    "/exhooks/e",
    "/flows/f",
    "/gateways/stomp",
    "/gateways/stomp/authentication",
    "/gateways/stomp/authentication/users/ada",
    "/gateways/stomp/listeners/stomp:tcp:default",
    "/listeners/tcp:shared",
    "/plugins/guest",
    "/plugins/guest/config",
    "/queue/q",
    "/rules/r",
    "/schema_registry/s",
    "/sources/mqtt:s",
    "/stream/s",
    "/tenants/acme",
    "/users/ada",
]


def acl(*topics):
    return {"rules": [{"permission": "allow", "action": "all", "topic": topic} for topic in topics]}


def tag(node, path):
    return exchange(node, "GET", path)[2]["ETag"]


def agreed_tag(nodes, path):
    until(lambda: len({tag(node, path) for node in nodes}) == 1, f"{path} has one tag")
    assert tag(nodes[0], path), path
    return tag(nodes[0], path)


def create_examples(node):
    closed = f"{HOST}:{free_port()}"
    ok(node, "POST", f"{AUTHENTICATOR}/users", {"user_id": "ada", "password": PASSWORD, "is_superuser": True})
    ok(node, "PUT", f"{RULES}/users/ada", acl("#"))
    connector(node, "mqtt", {"server": closed})
    action(node, "mqtt", {"topic": "out"})
    source(node, "mqtt", {"topic": "in"})
    rule(node, 'SELECT * FROM "t"', "mqtt:a", republish("u"))
    running(node, hooks={"publish": ["t"]})
    ok(node, "PUT", "/flows/f", [{"id": "f", "sql": 'SELECT * FROM "t"'}])
    ok(node, "PUT", "/tenants/acme", {})
    ok(node, "PUT", "/configs", {"listeners.tcp.shared.bind": f"{HOST}:0"})
    ok(node, "PUT", "/gateways/stomp", {"listeners": [{"type": "tcp", "name": "default", "bind": f"{HOST}:0"}]})
    for path, body in {
        "/alarms/webhooks": {"name": "w", "url": f"http://{closed}/"},
        "/api_key": {"name": "k"},
        "/exhooks": {"name": "e", "url": f"http://{closed}", "enable": False},
        "/gateways/stomp/authentication": {"mechanism": "password_based", "backend": "built_in_database"},
        "/queues": {"name": "q", "topic_filter": "t"},
        "/schema_registry": {"name": "s", "type": "json", "source": "{}"},
        "/streams": {"name": "s", "topic_filter": "t"},
        "/users": {"username": "ada", "password": PASSWORD},
    }.items():
        ok(node, "POST", path, body)


def conditional_writes(document):
    """The method and an example path of each operation that takes the tag of a GET, and the path of that GET."""

    def example(route):
        pattern = re.sub(r"\{\w+\}", "[^/]+", route)
        found = [path for path in EXAMPLES if re.fullmatch(pattern, path)] if "{" in route else [route]
        assert found, f"{route} needs an example"
        return found[0]

    for route, operations in document["paths"].items():
        for method, operation in operations.items():
            about = [it["description"] for it in operation.get("parameters", []) if it["name"] == "If-Match"]
            if read := re.search(r"`GET (.+?)`", "".join(about)):
                assert "ETag" in document["paths"][read[1]]["get"]["responses"]["200"]["headers"]
                yield method.upper(), example(route), example(read[1])
            else:
                assert method != "put" or "get" not in operations or route == "/mqtt/topic_metrics", route


@pytest.mark.stable_cluster
def test_every_editable_resource_has_one_tag_and_refuses_a_stale_write(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, BUILT_IN | {"tenants.attribute": "tenant", "tenants.isolate": True})
    for node in nodes:
        node.expect_log("exhook|webhook|config_warning|source_|bridge_")
    create_examples(nodes[0])
    writes = list(conditional_writes(ok(nodes[0], "GET", "/openapi.json")))
    assert {path for _, path, _ in writes} >= set(EXAMPLES)
    tags = {read: agreed_tag(nodes, read) for _, _, read in writes}
    # Traffic changes the counters of the listener, the plugin, the stream, the queue and the action.
    nodes[0].client("c", user="ada", password=PASSWORD.encode()).publish("t", b"x", qos=1)
    for number, (method, path, _) in enumerate(writes):
        status, problem, _ = exchange(nodes[number % 3], method, path, {}, {"If-Match": '"stale"'})
        assert (status, problem["code"]) == (412, "PRECONDITION_FAILED"), (method, path)
    assert {read: agreed_tag(nodes, read) for read in tags} == tags
    assert exchange(nodes[0], "PUT", "/rules/r?node=n1", {}, {"If-Match": '"stale"'})[0] == 412
    assert exchange(nodes[0], "PUT", f"{RULES}/users/absent", acl("a"), {"If-Match": "*"})[0] == 412

    # Of simultaneous writes of one version, exactly one succeeds: in the built-in database, and in the configuration.
    for method, path, body in ("POST", f"{RULES}/all", acl), ("PUT", "/rules/r", lambda text: {"description": text}):
        for round_ in range(3):
            headers = {"If-Match": agreed_tag(nodes, path)}
            requests = [(node, method, path, body(f"w{round_}/{n}"), headers) for n, node in enumerate(nodes * 2)]
            with ThreadPoolExecutor(len(requests)) as pool:
                responses = list(pool.map(lambda request: exchange(*request), requests))
            statuses = [status for status, _, _ in responses]
            assert sorted(statuses)[1:] == [412] * 5 and min(statuses) < 300, responses
            winner = statuses.index(min(statuses))
            assert agreed_tag(nodes, path) == responses[winner][2]["ETag"] != headers["If-Match"]
            assert f"w{round_}/{winner}" in json.dumps(ok(nodes[0], "GET", path))

    # A write that fails leaves the version to the others.
    headers = {"If-Match": agreed_tag(nodes, f"{RULES}/all")}
    for node in nodes:
        assert exchange(node, "POST", f"{RULES}/all", acl("a/#/b"), headers)[0] == 400
    assert exchange(nodes[0], "POST", f"{RULES}/all", acl("a"), headers)[0] == 204


@pytest.mark.stable_cluster
def test_a_change_that_ends_access_control_needs_confirmation_on_any_node(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    first, second, third = nodes
    for node in nodes:
        node.expect_log("config_refused|denied")
    ok(first, "PUT", "/configs", BUILT_IN)
    for method, path, body in [
        ("DELETE", AUTHENTICATOR, None),
        ("DELETE", "/authorization/sources/built_in_database", None),
        ("PUT", "/configs", {"authentication_settings.allow_anonymous": True}),
        ("PUT", "/configs?node=n2", {"listeners.tcp.default.enable_authn": False}),
        ("POST", "/config/rollback", {"version": 0}),
    ]:
        status, problem = call(second, method, path, body)
        assert (status, problem["code"]) == (409, "CONFIRMATION_REQUIRED"), (path, problem)
    assert len(ok(third, "GET", "/config/history")) == 1

    def roll_back(*options):
        return third.cli("config", "rollback", "0", *options, "--config", str(third.config_file()))

    warnings = "warning: authentication ends.*\nwarning: the ACL ends"
    assert re.search(warnings, roll_back("--dry-run").stdout)
    refused = roll_back()
    assert refused.returncode == 1 and "--yes" in refused.stderr
    for node in nodes:
        node.dial().connect("stranger", code=0x87)
    ok(second, "PUT", "/configs?node=n0", {"listeners.tcp.default.enable_authn": False}, OPEN_ACCESS)
    first.client("stranger")
    assert re.search(warnings, roll_back("--yes").stdout)
    for node in nodes:
        assert node.client("stranger").subscribe("#").code < 0x80

    def audited():
        rows = ok(third, "GET", "/audit?source=local&http_request=rollback&operation_result=success")["data"]
        return [row["names"] for row in rows]

    until(lambda: audited() == [["version:0"], ["version:0", "dry_run"]], "the audit log tells the dry run")


@pytest.mark.core
def test_the_check_agrees_with_what_clients_get(start):
    rewrite = [{"action": "all", "source_topic": "old/#", "re": "^old/(.+)$", "dest_topic": "new/$1"}]
    mount = {"listeners.tcp.default.mountpoint": "site/", "authorization.include_mountpoint": True}
    broker = start(BUILT_IN | mount | {"rewrite": rewrite})
    broker.expect_log("denied|refused")
    for name in "root", "meter", "stolen":
        user = {"user_id": name, "password": PASSWORD, "is_superuser": name == "root"}
        ok(broker, "POST", f"{AUTHENTICATOR}/users", user)
    ok(broker, "POST", f"{RULES}/all", acl("site/new/a", "site/old/b", "$delayed/#"))
    ban = {"as": "username", "who": "stolen"}
    ok(broker, "POST", "/banned", ban)
    status, problem = call(broker, "POST", "/banned", ban | {"until": "2020-01-01T00:00:00Z"})
    assert status == 400 and "in the past" in problem["message"]

    def check(name, act, topic):
        query = urlencode({"clientid": f"other-{name}", "username": name, "action": act, "topic": topic})
        [result] = {ok(broker, method, f"/authorization/check?{query}")["result"] for method in ("GET", "POST")}
        return result

    for name, code in ("stolen", 0x8A), ("unknown", 0x86):
        broker.dial().connect(name, code=code, user=name, password=PASSWORD.encode())
        assert check(name, "publish", "new/a") == "deny"
    topics = ["new/a", "old/a", "old/b", "$delayed/5/old/a", "$delayed/5/b", "$delayed/x/new/a", "$SYS/a"]
    filters = ["old/a", "old/b", "$share/g/old/a", "$queue/new/a", "#"]
    for name, allowed in ("meter", 6), ("root", 10):
        client = broker.client(name, user=name, password=PASSWORD.encode())
        codes = {("publish", topic): client.publish(topic, b"x", qos=1).code for topic in topics}
        codes |= {("subscribe", topic): client.subscribe(topic).code for topic in filters}
        real = {request: "allow" if code < 0x80 else "deny" for request, code in codes.items()}
        assert {request: check(name, *request) for request in real} == real
        assert list(real.values()).count("allow") == allowed
        client.disconnect()
