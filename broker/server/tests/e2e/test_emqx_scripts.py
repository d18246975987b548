"""Requests that scripts and monitoring for EMQX send, and monitoring that is turned on through the API."""

import json
import socket
import urllib.error
from urllib.parse import quote

import pytest

from backends import Http
from broker import HOST, free_port, until
from raw import RawClient
from test_accounts import add_user, call, request
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.management]

BUILT_IN = "/authentication/password_based:built_in_database"


def rows(broker, path, field):
    status, page = api(broker, "GET", path)
    assert status == 200, page
    return sorted(row[field] for row in page["data"])


@pytest.mark.config({"node.shards": 2})
def test_clients_and_subscriptions_are_filtered(broker):
    for number, topic in enumerate(["a/+", "a/#", "b", "$share/g/a/b"]):
        broker.client(f"c{number}", user=f"u{number}").subscribe((topic, 0))
    for query, found in [
        ("/clients?clientid=c0&clientid=c2&clientid=none", ["c0", "c2"]),
        ("/clients?username=u1&username=u3", ["c1", "c3"]),
        ("/clients?clientid=c0&clientid=c1&username=u1&username=u3", ["c1"]),
        ("/clients_v2?clientid=c1", ["c1"]),
        ("/clients?clean_start=true", ["c0", "c1", "c2", "c3"]),
        ("/clients?clean_start=false", []),
        ("/subscriptions?match_topic=a/b", ["c0", "c1", "c3"]),
    ]:
        assert rows(broker, query, "clientid") == found, query
    path = "/subscriptions?match_topic=a/b&limit=2&page="
    pages = [api(broker, "GET", f"{path}{number}")[1] for number in (1, 2)]
    shape = [(len(page["data"]), page["meta"]["hasnext"]) for page in pages]
    assert shape == [(2, True), (1, False)]
    assert api(broker, "GET", "/subscriptions?match_topic=a/%23")[0] == 400
    message = {"topic": "x", "payload": "", "clientid": "script"}
    assert api(broker, "POST", "/publish", message)[0] == 200


@pytest.mark.parametrize("shards", [1, 2])
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_the_traffic_of_clients_adds_up_to_that_of_the_node(start, shards, qos):
    broker = start({"node.shards": shards})
    publisher, subscriber = broker.client("p"), broker.client("s")
    subscriber.subscribe(("t", qos))
    # One that misses the route cache, one alone, and a batch.
    for count in (1, 1, 20):
        publisher.publish_many([("t", "payload")] * count, qos)
        for _ in range(count):
            subscriber.message()

    def adds_up():
        clients = api(broker, "GET", "/clients")[1]["data"]
        metrics = api(broker, "GET", "/metrics?aggregate=true")[1]
        units = {"oct": "bytes", "pkt": "packets", "cnt": "packets", "msg": "messages"}
        return all(
            sum(client[f"{prefix}_{field}"] for client in clients) == metrics[f"{unit}.{direction}"]
            for prefix, direction in [("recv", "received"), ("send", "sent")]
            for field, unit in units.items()
        )

    until(adds_up, "the clients' counts are the node's")
    shown = {name: api(broker, "GET", f"/clients/{name}")[1] for name in "ps"}
    assert [(it["recv_msg"], it["send_msg"]) for it in shown.values()] == [(22, 0), (0, 22)]


def test_sessions_are_filtered_by_when_they_were_created(broker):
    session = {"clean": False, "version": 4}
    broker.client("s", **session)
    created = api(broker, "GET", "/clients/s")[1]["created_at"]

    def resumes_later():
        broker.client("s", **session)
        return api(broker, "GET", "/clients/s")[1]["connected_at"] > created

    until(resumes_later, "the session is resumed later")
    shown = api(broker, "GET", "/clients/s")[1]
    assert shown["created_at"] == created
    for query, found in [
        (f"lte_created_at={quote(shown['connected_at'])}", ["s"]),
        (f"gte_created_at={quote(created)}", ["s"]),
        ("gte_created_at=2100-01-01T00:00:00Z", []),
        ("lte_created_at=2000-01-01T00:00:00Z", []),
    ]:
        assert rows(broker, f"/clients?{query}", "clientid") == found, query


def test_bans_are_filtered_paged_and_cleared(broker):
    for kind, who, until_ in [
        ("clientid", "eve", 4102444800),
        ("clientid", "steve", 4102444800000),
        ("username", "eve", "2100-01-01T00:00:00Z"),
    ]:
        ban = api(broker, "POST", "/banned", {"as": kind, "who": who, "until": until_})
        assert ban[1]["until"] == "2100-01-01T00:00:00Z"
    assert rows(broker, "/banned?clientid=eve", "as") == ["clientid"]
    assert rows(broker, "/banned?like_clientid=eve", "who") == ["eve", "steve"]
    meta = {"page": 1, "limit": 2, "hasnext": True, "count": 3}
    assert api(broker, "GET", "/banned?limit=2")[1]["meta"] == meta
    assert api(broker, "DELETE", "/banned?clientid=eve")[0] == 400
    assert api(broker, "DELETE", "/banned")[0] == 200
    broker.client("eve")
    broker.stop()
    assert rows(broker.start(), "/banned", "who") == []


@pytest.mark.config({"authentication": [{"backend": "built_in_database"}]})
def test_a_file_of_users_is_uploaded_as_a_form(broker):
    form = (
        '--b\r\nContent-Disposition: form-data; name="filename"; filename="u.csv"\r\n\r\n'
        "user_id,password,is_superuser\nada,one,false\nbob,two,true\n\r\n--b--\r\n"
    )
    headers = {"Authorization": f"Bearer {add_user(broker, 'root')}", "Content-Type": "multipart/form-data; boundary=b"}
    broker.expect_log('api_parameters_ignored.*parameters="type"')
    path = f"/api/v5{BUILT_IN}/import_users?type=plain"
    answer = request(broker, "POST", path, form, headers)[2]
    assert json.loads(answer) == {"total": 2, "success": 2, "failed": 0, "skipped": 0}
    broker.client("c", user="bob", password=b"two")
    text = broker.get("/api/v5/prometheus/auth")
    assert 'emqx_authn_success{id="password_based:built_in_database"} 1' in text


@pytest.mark.core
def test_nodes_listeners_and_settings_have_emqx_routes(broker):
    port = free_port()
    listener = {"type": "tcp", "name": "b", "bind": f"{HOST}:{port}"}
    made = api(broker, "POST", "/listeners", listener | {"max_connections": 7})[1]
    assert made["node_status"][0]["status"]["max_connections"] == 7
    assert api(broker, "POST", "/listeners", listener)[0] == 409
    broker.clients.append(RawClient((HOST, port)))
    broker.clients[-1].connect("c")
    [tcp] = api(broker, "GET", "/listeners_status")[1]
    assert sorted(tcp["ids"]) == ["tcp:b", "tcp:default"]
    assert tcp["status"]["current_connections"] == 1
    [node] = api(broker, "GET", "/nodes")[1]
    assert node["edition"] == "Opensource" and node["load1"] >= 0
    assert node["memory_total"] > node["memory_used"]
    own = f"/nodes/{node['node']}"
    assert api(broker, "GET", f"{own}/stats")[1]["connections.count"] == 1
    assert api(broker, "GET", f"{own}/metrics")[1]["client.connected"] == 1
    assert api(broker, "GET", "/nodes/other/stats")[0] == 404
    assert api(broker, "GET", "/load_rebalance/availability_check", key="")[0] == 200
    zone = api(broker, "GET", "/configs/global_zone")[1]
    zone["mqtt"]["max_inflight"] = 7
    assert api(broker, "PUT", "/configs/global_zone", zone)[0] == 200
    assert api(broker, "PUT", "/configs/global_zone", {"api": {}})[0] == 400
    assert api(broker, "PUT", "/mqtt/retainer", {"max_retained_messages": 9})[0] == 200
    broker.stop()
    assert api(broker.start(), "GET", "/configs/global_zone")[1] == zone
    assert api(broker, "GET", "/mqtt/retainer")[1]["max_retained_messages"] == 9


@pytest.mark.config({"prometheus.emqx_names": True})
def test_emqx_names_have_emqx_meanings(broker):
    for number in range(4):
        client = broker.client(f"away-{number}", props={"session_expiry": 600})
        client.subscribe("a", "b/#", "+/c", "$share/g/d")
        client.disconnect()
    broker.client("online")
    gauges = {
        "connections.count": 5,
        "live_connections.count": 1,
        "subscribers.count": 12,
        "topics.count": 4,
        "routes.count": 4,
    }
    counters = {"client.connect": 5, "client.subscribe": 4}
    with socket.create_connection((HOST, broker.port)):
        until(lambda: api(broker, "GET", "/stats")[1][0]["sockets.count"] == 2, "the silent socket is counted")
        [stats], [metrics], prometheus = (
            api(broker, "GET", "/stats")[1],
            api(broker, "GET", "/metrics")[1],
            broker.metrics(),
        )
    for name, value in (gauges | counters).items():
        assert (stats | metrics)[name] == prometheus["emqx_" + name.replace(".", "_")] == value, name


def test_prometheus_gets_emqx_names_without_a_key_when_asked_for(broker):
    broker.client("c").publish("a", qos=1)
    assert not any(name.startswith("emqx_") for name in broker.metrics())
    with pytest.raises(urllib.error.HTTPError, match="401"):
        broker.ask("GET", "/api/v5/prometheus/stats", key="")
    settings = {"emqx_names": True, "enable_basic_auth": False}
    assert api(broker, "PUT", "/prometheus", settings) == (200, settings)
    lines = broker.ask("GET", "/api/v5/prometheus/stats", key="").splitlines()
    for line in [
        "emqx_connections_count 1",
        "emqx_messages_qos1_received 1",
        "emqx_cluster_nodes_running 1",
        "mqtt_connections 1",
    ]:
        assert line in lines
    kinds = [line.split()[2] for line in lines if line.startswith("# TYPE")]
    assert len(kinds) == len(set(kinds))
    assert api(broker, "GET", "/clients", key="")[0] == 401
    assert api(broker, "GET", "/prometheus/grafana_dashboard")[1]["panels"]


def test_statsd_is_turned_on_at_once_and_sends_no_earlier_counts(broker):
    client = broker.client("c")
    client.publish("a", qos=1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((HOST, 0))
        server.settimeout(20)
        address = f"{HOST}:{server.getsockname()[1]}"
        settings = {"enable": True, "server": address, "interval": "1s"}
        assert api(broker, "PUT", "/statsd", settings)[1]["enable"] is True
        text = server.recv(2000).decode()
        client.publish("a", qos=2)
        while "mqtt_messages_qos2_received:1|c" not in text:
            text += server.recv(2000).decode()
        assert "mqtt_messages_qos1_received" not in text
        assert api(broker, "PUT", "/statsd", {"enable": False})[1]["server"] == address


def test_opentelemetry_is_turned_on_at_once(broker):
    collector = Http(lambda _: {})
    try:
        settings = {"endpoint": collector.url(), "metrics": {"enable": True}}
        assert api(broker, "PUT", "/opentelemetry", settings)[1]["metrics"]["enable"]
        assert until(lambda: collector.asked, "metrics arrive")[0][0] == "/v1/metrics"
        api(broker, "PUT", "/opentelemetry", {"metrics": {"enable": False}})
    finally:
        collector.stop()


@pytest.mark.parametrize("is_compatible", [False, True])
def test_publish_accepts_what_emqx_accepts(start, is_compatible):
    broker = start({"node.shards": 2, "broker.emqx_compatibility": is_compatible, "delayed.max_delayed_messages": 2})
    client = broker.client("c")
    client.subscribe(("a", 1))
    sloppy = {"topic": "a", "payload": 5, "qos": "1", "retain": "false", "properties": None, "payload_encoding": None}
    assert api(broker, "POST", "/publish", sloppy)[0] == 200
    packet = client.message()
    assert (packet.payload, packet.qos) == (b"5", 1)
    name, secret = (broker.folder / "data/api.key").read_text().strip().split(":")
    token = api(broker, "POST", "/login", {"username": name, "password": secret})[1]["token"]
    status, answers = call(
        broker, token, "POST", "/publish/bulk", [{"topic": it, "payload": ""} for it in "a" * 70 + "ba"]
    )
    unmatched = [index for index, it in enumerate(answers) if it.get("reason_code") == 16]
    assert (status, unmatched) == ((202, [70]) if is_compatible else (200, []))
    for topic in ("$delayed/x/a", "$delayed/5/", "$delayed/5/$SYS/a", "$delayed/99999999/a", "a\0"):
        assert api(broker, "POST", "/publish", {"topic": topic, "payload": ""})[0] == 400, topic
    status, answer = api(broker, "POST", "/publish/bulk", [{"topic": "$delayed/3600/a", "payload": ""}] * 3)
    assert status == 503 and "delayed messages is full" in answer["message"]


@pytest.mark.config({"node.shards": 2})
def test_filtered_lists_are_counted_and_paged(broker):
    for number in range(7):
        broker.client(f"c{number}", user="u").subscribe(("a/+", 0), ("$share/g/a/b", 0), (f"own/{number}", 0))
    for path, count in [
        ("/clients?username=u&", 7),
        ("/subscriptions?match_topic=a/b&", 14),
        ("/subscriptions?match_topic=a/b&clientid=c1&", 2),
        ("/subscriptions?topic=$share/g/a/b&", 7),
        ("/subscriptions?topic=a/b&", 0),
        ("/topics?", 9),
    ]:
        page = api(broker, "GET", f"{path}limit=2")[1]
        assert page["meta"]["count"] == count, path
        found = page["data"]
        while page["meta"]["hasnext"]:
            page = api(broker, "GET", f"{path}limit=2&cursor={page['meta']['cursor']}")[1]
            found += page["data"]
        assert len(found) == len(set(map(str, found))) == count, path


def test_mqtt_settings_keep_alive_and_bridges_have_emqx_routes(broker):
    rewrite = [{"action": "publish", "source_topic": "old/#", "re": "^old/(\\d+)$", "dest_topic": "new/$1"}]
    automatic = [{"topic": "new/${clientid}", "qos": 1, "rh": 0, "rap": 0, "nl": 0}]
    settings = [
        ("/mqtt/topic_rewrite", [], rewrite),
        ("/mqtt/auto_subscribe", [], automatic),
        ("/mqtt/delayed", {"enable": True, "max_delayed_messages": 0}, {"enable": False, "max_delayed_messages": 9}),
    ]
    for path, default, changed in settings:
        assert api(broker, "GET", path) == (200, default)
        assert api(broker, "PUT", path, changed) == (200, changed)
    broker.expect_log("config_refused")
    assert api(broker, "PUT", "/mqtt/topic_rewrite", [rewrite[0] | {"re": "("}])[0] == 400
    client = broker.client("7")
    client.publish("old/7", b"x")
    assert client.message().topic == "new/7"
    for path, default, _ in settings:
        assert api(broker, "PUT", path, default) == (200, default)
    until(lambda: api(broker, "GET", "/sessions_count") == (200, 1), "the session is counted")
    shown = api(broker, "PUT", "/clients/7/keepalive", {"interval": 600})[1]
    assert shown["keepalive"] == 600
    api(broker, "PUT", "/clients/7/keepalive", {"interval": 1})
    client.expect_disconnect(0x8D)
    assert api(broker, "PUT", "/clients/none/keepalive", {"interval": 1})[0] == 404
    assert api(broker, "GET", "/cluster/topology")[1] == [{"core_node": shown["node"], "replicant_nodes": []}]
    url, disabled = f"http://{HOST}:{free_port()}", {"type": "http", "name": "h", "enable": False}
    api(broker, "POST", "/connectors", disabled | {"url": url})
    api(broker, "POST", "/actions", disabled | {"connector": "h", "parameters": {"path": "/in"}})
    [bridge] = api(broker, "GET", "/bridges")[1]
    assert (bridge["type"], bridge["url"]) == ("webhook", url + "/in")
    assert api(broker, "GET", "/bridges/webhook:h")[1]["url"] == bridge["url"]
