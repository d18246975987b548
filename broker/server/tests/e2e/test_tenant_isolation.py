"""Tenants that are set up as the guide says cannot touch each other."""

import re
import signal
import socket
import subprocess

import pytest

import test_scram
import transports
import wire
from broker import DEADLINE, HOST, binary, free_port, until
from datagrams import acl, coap_client, gateway, report
from raw import RawClient
from test_access import READ_AGAIN
from test_api import api
from test_cluster import form, kept, reach
from test_gateway_stomp import Raw

pytestmark = [pytest.mark.skein, pytest.mark.access]
NOT_AUTHORIZED, BANNED, TAKEN_OVER, ADMINISTRATIVE_ACTION = 0x87, 0x8A, 0x8E, 0x98
TENANTS = ("acme", "globex")
USERS = ("acme-1", "globex-1", "nobody", "a/b-1", "+-1", '"a:b-1"')


def recipe():
    guide = (transports.ROOT / "broker/docs/guide/tenants.md").read_text()
    return re.search(r"## Isolate tenants\n.*?```hocon\n(.*?)```", guide, re.DOTALL)[1]


@pytest.fixture
def isolated(start, tmp_path):
    """Like `start`, with users and the guide's recipe."""
    users = tmp_path / "users"
    users.write_text("".join(f"{name}:$plain$x\n" for name in USERS) + "root:$plain$x:superuser\n")
    common = {"node.shards": 2, "authentication": [{"file": str(users)}]}
    return lambda settings=None, text="", **more: start(common | (settings or {}), text=recipe() + text, **more)


def of(tenant):
    return {"user": f"{tenant}-1", "password": b"x"}


def root(broker):
    return broker.client("root", user="root", password=b"x")


def ids(broker):
    return sorted(row["clientid"] for row in api(broker, "GET", "/clients?limit=100")[1]["data"])


def received(client):
    message = client.message()
    return message.topic, message.payload.decode()


@pytest.mark.parametrize("kind", transports.KINDS)
def test_only_a_client_of_the_same_tenant_takes_a_connection_over(isolated, kind):
    port = free_port()
    broker = isolated({} if kind == "tcp" else transports.settings(kind, port))

    def connect(name, tenant):
        client = RawClient(broker.address if kind == "tcp" else (HOST, port), kind=kind)
        broker.clients.append(client)
        client.connect(name, **of(tenant), **kept())
        return client

    # Several names, so that some connections change their shard.
    for name in "abcdef":
        victim, other = connect(name, "acme"), connect(name, "globex")
        assert not other.connack.session_present
        connect(f"tenant:acme:{name}", "globex")
        victim.quiet()
        assert connect(name, "acme").connack.session_present
        assert victim.expect(wire.DISCONNECT).code == TAKEN_OVER
        other.quiet()


def test_a_session_survives_another_tenants_clean_start_and_a_crash(isolated):
    broker = isolated()
    for tenant in TENANTS:
        client = broker.client("dev", **of(tenant), **kept())
        client.subscribe(("t", 1))
        client.disconnect()
        broker.client("p", **of(tenant)).publish("t", tenant, 1)
    broker.terminate(signal.SIGKILL)
    broker.start()
    assert ids(broker) == ["tenant:acme:dev", "tenant:globex:dev"]
    broker.client("dev", **of("globex")).quiet()
    back = broker.client("dev", **of("acme"), **kept())
    assert back.connack.session_present
    assert received(back) == ("t", "acme")
    back.quiet()


@pytest.mark.core
def test_messages_of_every_kind_stay_in_their_tenant(isolated):
    broker = isolated({"mqtt.exclusive_subscription": True})
    readers = {tenant: broker.client("reader", **of(tenant)) for tenant in TENANTS}
    members = {tenant: broker.client("member", **of(tenant)) for tenant in TENANTS}
    for tenant in TENANTS:
        assert list(readers[tenant].subscribe(("#", 1), ("$SYS/#", 1), ("$exclusive/e", 1)).codes) == [1, 1, 1]
        members[tenant].subscribe(("$share/g/job", 1))
    for tenant in TENANTS:
        writer = broker.client("writer", **of(tenant), will=wire.Will("will", tenant.encode(), 1))
        for topic in ("state", "job", "job", "tenants/acme/x", "tenants/globex/x"):
            writer.publish(topic, tenant, 1, retain=topic == "state")
            assert received(readers[tenant]) == (topic, tenant)
        writer.publish("$delayed/1/later", tenant, 1)
        writer.reset()
    for tenant in TENANTS:
        assert {received(readers[tenant]) for _ in range(2)} == {("will", tenant), ("later", tenant)}
        assert members[tenant].payloads(2) == [tenant.encode()] * 2
        late = broker.client("late", **of(tenant))
        late.subscribe(("#", 1))
        assert received(late) == ("state", tenant)
        for client in (late, readers[tenant], members[tenant]):
            client.quiet()
    operator = root(broker)
    operator.subscribe(("tenants/+/state", 1))
    assert {received(operator) for _ in TENANTS} == {(f"tenants/{tenant}/state", tenant) for tenant in TENANTS}


def test_a_login_check_refuses_a_client_without_a_valid_tenant(isolated):
    broker = isolated({"authentication_settings.allow_anonymous": True})

    def result(**login):
        return api(broker, "POST", "/authentication/check", {"clientid": "c"} | login)[1]["result"]

    allowed = [user for user in (*USERS, "root") if result(username=user.strip('"'), password="x") == "allow"]
    assert allowed == ["acme-1", "globex-1", "root"]
    assert result() == result(clientid="tenant:acme:c", username="root", password="x") == "deny"


def test_a_client_without_a_valid_tenant_is_refused(isolated):
    broker = isolated({"authentication_settings.allow_anonymous": True})
    for user in ("nobody", "a/b-1", "+-1", "a:b-1"):
        broker.dial().connect("c", code=NOT_AUTHORIZED, user=user, password=b"x")
    broker.dial().connect("c", code=NOT_AUTHORIZED)
    broker.dial().connect("tenant:acme:c", code=NOT_AUTHORIZED, user="root", password=b"x")
    until(lambda: "tenants.isolate" in broker.get("/api/v5/audit?kind=denial"), "the denial names its cause")


def test_a_user_name_that_nobody_checked_gives_no_tenant(isolated):
    broker = isolated({"listeners.tcp.default.enable_authn": False})
    broker.dial().connect("c", code=NOT_AUTHORIZED, user="acme-1", password=b"wrong")


def test_the_client_and_its_acl_see_its_own_id(isolated, tmp_path):
    automatic = {"auto_subscribe.topics": [{"topic": "own/${clientid}"}]}
    # The mount point of a configuration from before isolation is not applied twice.
    mounted = {"listeners.tcp.default.mountpoint": "tenants/${client_attrs.tenant}/"}
    broker = isolated(acl(tmp_path, "allow all publish own/${clientid}\n") | automatic | mounted)
    broker.expect_log("config_warning.*by taking its client ID")
    client = broker.client("", **of("acme"), **kept())
    assigned = client.connack.get("assigned_client_id")
    assert api(broker, "GET", f"/clients/tenant:acme:{assigned}")[1]["mountpoint"] == "tenants/acme/"
    assert client.publish("own/other", "x", 1).code == NOT_AUTHORIZED
    client.publish(f"own/{assigned}", "x")
    assert received(client) == (f"own/{assigned}", "x")
    assert broker.client(assigned, **of("acme"), **kept()).connack.session_present


def test_a_ban_of_the_listed_id_hits_one_tenant(isolated):
    broker = isolated()
    banned, other = (broker.client("dev", **of(tenant)) for tenant in TENANTS)
    assert api(broker, "POST", "/banned", {"as": "clientid", "who": "tenant:acme:dev"})[0] == 200
    banned.expect_disconnect(ADMINISTRATIVE_ACTION)
    broker.dial().connect("dev", code=BANNED, **of("acme"))
    other.quiet()


def test_scram_and_reauthentication_keep_the_tenant(isolated, tmp_path):
    def hashed(tenant):
        command = [binary(), "users", "hash", f"{tenant}-1", "--hash", "scram-sha256"]
        return subprocess.run(command, input=test_scram.PASSWORD.encode(), capture_output=True, check=True).stdout

    (tmp_path / "users").write_bytes(b"".join(map(hashed, TENANTS)))
    broker, method = isolated(acl(tmp_path, "allow all publish own/${clientid}\n")), "SCRAM-SHA-256"
    broker.expect_log("config_warning.*by taking its client ID")
    clients = [broker.dial() for _ in TENANTS]
    for client, tenant in zip(clients, TENANTS, strict=True):
        assert test_scram.connect(client, method, f"{tenant}-1").code == 0
    client, scram = clients[0], test_scram.scramp.ScramClient([method], "acme-1", test_scram.PASSWORD)
    client.send(test_scram.auth(test_scram.REAUTHENTICATE, method, scram.get_client_first()))
    scram.set_server_first(client.expect(wire.AUTH).get("authentication_data").decode())
    client.send(test_scram.auth(test_scram.CONTINUE, method, scram.get_client_final()))
    assert client.expect(wire.AUTH).code == 0
    assert client.publish("own/c", "x", 1).code < 0x80
    assert ids(broker) == ["tenant:acme:c", "tenant:globex:c"]


@pytest.mark.stable_cluster
def test_in_a_cluster(isolated, tmp_path, idle):
    nodes = form(isolated, tmp_path, idle)
    publisher = nodes[0].client("p", **of("acme"))
    # Several names, so that sessions run on different shards of the nodes.
    for name in "abcdefgh":
        victim = nodes[1].client(name, **of("acme"), **kept())
        victim.subscribe((name, 1))
        other = nodes[2].client(name, **of("globex"), **kept())
        assert not other.connack.session_present
        other.subscribe(("#", 1))
        reach(publisher, victim, name)
        victim.disconnect()
        publisher.publish(name, "queued", 1)
        moved = nodes[2].client(name, **of("acme"), **kept())
        assert moved.connack.session_present
        assert received(moved) == (name, "queued")
        other.quiet()


def test_stomp(isolated):
    port = free_port()
    broker = isolated({"gateway.stomp.listeners.tcp.default.bind": f"{HOST}:{port}"})
    victim, operator = broker.client("dev", **of("acme")), root(broker)
    operator.subscribe(("#", 1))
    device = Raw(port, b"CONNECT\naccept-version:1.2\nclient-id:dev\nlogin:globex-1\npasscode:x\n\n\0")
    assert device.frame().startswith("CONNECTED")
    assert device.ask(b"SEND\ndestination:t\nreceipt:1\n\nx\0").startswith("RECEIPT")
    assert received(operator) == ("tenants/globex/t", "x")
    victim.quiet()


def test_coap_requests_from_new_ports_reach_their_own_connection(isolated):
    settings, port = gateway("coap", {"connection_required": True})
    operator, base = root(isolated(settings)), f"coap://{HOST}:{port}"
    operator.subscribe(("#", 1))
    login = f"{base}/mqtt/connection?clientid=dev&password=x&username="
    tokens = {tenant: int(coap_client("-m", "post", f"{login}{tenant}-1")) for tenant in TENANTS}
    assert coap_client("-m", "post", "-e", "x", f"{base}/ps/t?clientid=dev&token=1").startswith("4.00")
    for tenant, token in tokens.items():
        assert coap_client("-m", "post", "-e", "x", f"{base}/ps/t?clientid=dev&token={token}") == ""
        assert received(operator) == (f"tenants/{tenant}/t", "x")


def test_lwm2m_updates_from_new_ports_reach_their_own_registration(isolated):
    settings, port = gateway("lwm2m", {"update_msg_publish_condition": "always"})
    operator, base = root(isolated(settings)), f"coap://{HOST}:{port}/rd"
    operator.subscribe(("#", 1))
    locations = {}
    for tenant in TENANTS:
        query = f"?ep=dev&lwm2m=1.1&lt=60&username={tenant}-1&password=x"
        said = coap_client("-v", "6", "-m", "post", "-t", "40", "-e", "</3/0>", base + query)
        locations[tenant] = re.search(r"Location-Path:(\w+-dev)", said)[1]
        assert report(operator)[0] == f"tenants/{tenant}/lwm2m/dev/up/resp"
    for tenant, location in locations.items():
        assert coap_client("-m", "post", f"{base}/{location}?lt=90") == ""
        topic, update = report(operator)
        assert topic.startswith(f"tenants/{tenant}/lwm2m/dev/")
        assert update["data"]["lt"] == 90


def test_a_registration_from_the_address_of_another_lands_in_its_own_tenant(isolated):
    settings, port = gateway("lwm2m")
    broker, source = isolated(settings), ["-a", HOST, "-p", str(free_port()), "-m", "post"]
    operator = root(broker)
    operator.subscribe(("#", 1))
    for number, tenant in enumerate(TENANTS * 4):
        uri = f"coap://{HOST}:{port}/rd?ep=d{number // 2}&username={tenant}-1&password="
        assert coap_client(*source, uri + "x") == ""
        assert report(operator)[0] == f"tenants/{tenant}/lwm2m/d{number // 2}/up/resp"
    until(lambda: len(ids(broker)) == 2, "only the operator and the last device are left")


def test_mqtt_sn_clients_wake_in_their_own_tenant(start):
    settings, port = gateway("mqttsn", {"validate_address": "never"})
    tenant = [{"set_as_attr": "tenant", "expression": "peerhost"}]
    isolation = {"mqtt.client_attrs_init": tenant, "tenants.attribute": "tenant", "tenants.isolate": True}
    broker, hosts = start(settings | isolation | {"node.shards": 2}), ("127.0.0.2", "127.0.0.3")

    def answers(host, *datagrams):
        with socket.socket(type=socket.SOCK_DGRAM) as device:
            device.settimeout(DEADLINE)
            device.bind((host, 0))
            for datagram in datagrams:
                device.sendto(bytes([len(datagram) + 1]) + datagram, (HOST, port))
                yield device.recv(100)[1:]

    connect, subscribe, sleep = b"\x04\x04\x01\x00\x3cdev", b"\x12\x22\x00\x01ab", b"\x18\x02\x58"
    for host in hosts:
        assert [answer[0] for answer in answers(host, connect, subscribe, sleep)] == [0x05, 0x13, 0x18]
    for host in hosts:
        assert api(broker, "POST", "/publish", {"topic": f"tenants/{host}/ab", "payload": host, "qos": 1})[0] == 200
    for host in hosts:
        # The answer is PINGRESP until the message has reached the client's shard.
        (publish,) = until(lambda host=host: set(answers(host, b"\x16dev")) - {b"\x17"}, "a message waits")
        assert (publish[0], publish[6:]) == (0x0C, host.encode())


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"mqtt.client_attrs_init": [{"set_as_attr": "t", "expression": "lower(clientid)"}]}, "choose its tenant"),
        ({"tenants.attribute": ""}, "requires `tenants.attribute`"),
        ({"zones.z.limits.isolate": True}, "is valid only in `tenants`"),
    ],
)
def test_a_configuration_that_cannot_isolate_is_refused(idle, settings, error):
    idle.settings |= {"tenants.attribute": "t", "tenants.isolate": True} | settings
    idle.spawn()
    assert idle.process.wait(20) != 0
    assert error in idle.log()


def test_without_the_switch_client_ids_stay_shared_and_the_broker_warns(start):
    tenant = [{"set_as_attr": "tenant", "expression": "user_property.tenant"}]
    broker = start({"mqtt.client_attrs_init": tenant, "tenants.attribute": "tenant"})
    broker.expect_log("Tenants share client IDs")
    first, _ = (broker.client("dev", props={"user": [("tenant", name)]}) for name in TENANTS)
    first.expect_disconnect(TAKEN_OVER)
    assert "Tenants share client IDs" in broker.log()
    checked = broker.cli("config", "check", str(broker.config_file()))
    assert (checked.returncode, "`tenants.isolate` is not set" in checked.stdout + checked.stderr) == (0, True)


def test_a_reload_keeps_the_mount_points_while_the_switch_waits_for_a_restart(start):
    tenant = [{"set_as_attr": "tenant", "expression": "listener"}]
    shared = {"mqtt.client_attrs_init": tenant, "tenants.attribute": "tenant", "tenants.isolate": False}
    broker = start(shared | {"listeners.tcp.default.mountpoint": "tenants/${client_attrs.tenant}/"})
    broker.expect_log("restart")
    broker.settings |= {"tenants.isolate": True, "listeners.tcp.default.max_connections": 7}
    broker.config_file()
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: READ_AGAIN in broker.log(), "the file is read again")
    broker.client("dev")
    assert api(broker, "GET", "/clients/dev")[1]["mountpoint"] == "tenants/tcp:default/"


@pytest.mark.parametrize("quota", ["max_connections", "max_sessions"])
def test_at_its_quota_a_tenant_can_only_replace_its_connections(isolated, quota):
    broker = isolated(text=f"tenants.{quota} = 6\n")
    clients = [broker.client(f"d{number}", **of("acme")) for number in range(6)]
    for number, client in enumerate(clients):
        broker.client(f"d{number}", **of("acme"))
        assert client.expect(wire.DISCONNECT).code == TAKEN_OVER
        broker.dial().connect(f"new{number}", code=0x97, **of("acme"))
    broker.client("d0", **of("globex"))


def test_the_api_subscribes_outside_of_all_tenants(isolated):
    broker = isolated()
    broker.client("d", **of("acme")).publish("state", "on", 1, retain=True)
    ran = broker.cli("subscribe", "tenants/+/state", "--count", "1", "--config", broker.config_file())
    assert ran.stdout == "tenants/acme/state on\n", ran
