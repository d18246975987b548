"""Enrolled devices: bound client IDs, last seen, paging, revocation and removal."""

import csv
import json
import re
import signal

import pytest

import transports
import wire
from broker import HOST, free_port, until
from raw import RawClient
from replicated import PERSISTENT
from test_api import api, run
from test_files import imported
from test_managed import ADMINISTRATIVE_ACTION, BAD_USER_NAME_OR_PASSWORD, BANNED, USERS

pytestmark = [pytest.mark.skein, pytest.mark.access]
GENERATE = USERS.replace("/users", "/generate_users")
REMOVE = "/devices/remove/bulk"
RULES = "/authorization/sources/built_in_database/rules"


def enrol(broker, *ids, replace=False):
    """The CONNECT arguments of each new device."""
    status, answer = api(broker, "POST", "/devices", {"ids": ids, "replace": replace})
    assert status == 200, answer
    return [
        {"client_id": it["clientid"], "user": it["username"], "password": it["password"].encode()}
        for it in answer["data"]
    ]


def ordinary_user(broker, name):
    secret = api(broker, "POST", GENERATE, {"user_ids": [name]})[1]["data"][0]["password"]
    return {"user": name, "password": secret.encode()}


def connack(broker, login):
    with broker.dial() as client:
        client.send(wire.connect(**login))
        return client.expect(wire.CONNACK).code


def reaches(broker, name, state):
    """The device's presence, once it is in this state and all nodes answer."""

    def read():
        device = api(broker, "GET", f"/devices/{name}")[1]
        return device.get("state") == state and "failed_nodes" not in device and device

    return until(read, f"{name} is {state}", 60)["presence"]


def listed(broker, *options):
    return [line.split()[0] for line in run(broker, "devices", "list", *options).splitlines()[1:]]


@pytest.mark.core
def test_devices_are_enrolled_on_an_empty_broker_and_bound_to_their_client_ids(broker):
    command = ("devices", "enrol", "--count", "2", "--prefix", "m", "--output", "secrets.csv")
    ran = broker.cli(*command, "--config", str(broker.config_file()))
    assert ran.returncode == 0 and "Added the built-in database" in ran.stderr, ran
    assert broker.cli(*command, "--replace", "--config", str(broker.config_file())).returncode == 1
    file = broker.folder / "secrets.csv"
    assert file.stat().st_mode & 0o777 == 0o600
    row = next(csv.DictReader(file.read_text().splitlines()))
    device = {"client_id": row["clientid"], "user": row["username"], "password": row["password"].encode()}
    service = ordinary_user(broker, "service")
    assert connack(broker, device) == connack(broker, service | {"client_id": "any"}) == 0
    for login, client_id in [(device, "m2"), (device, "any"), (service, "m2")]:
        assert connack(broker, login | {"client_id": client_id}) == BAD_USER_NAME_OR_PASSWORD
    assert "must use its ID as its client ID" in run(broker, "why", "any")
    assert broker.metrics()["skein_authentication_hashes_total"] == 0
    assert api(broker, "PUT", f"{USERS}/m1", {"password": "unbound"})[0] == 400
    for name in ["", "a/b", "$a", "a ", "..", "a" * 129, "new", "m1", "service"]:
        assert api(broker, "POST", "/devices", {"ids": ["new", name]})[0] in (400, 409), name
    run(broker, "devices", "enrol", "--count", "1", "--prefix", "m", "--first", "3")
    assert listed(broker) == ["m1", "m2", "m3"]
    assert api(broker, "POST", "/devices/service/revoke")[0] == 404


@pytest.mark.config({"authentication": [{"backend": "built_in_database", "mechanism": "scram"}]})
def test_enrolling_does_not_allow_plain_passwords_for_scram_users(broker):
    status, answer = api(broker, "POST", "/devices", {"ids": ["m"]})
    assert status == 400 and "password_based" in answer["message"]


@pytest.mark.config({"node.shards": 2})
def test_last_seen_survives_a_restart_and_a_crash(broker):
    left, stays, _ = enrol(broker, "left", "stays", "unused")
    client = broker.client(**left)
    client.publish("t", qos=1)
    client.disconnect()
    broker.client(**stays)
    before = reaches(broker, "left", "offline")
    assert before["reason"] == "normal" and before["last_publish_at"]
    assert reaches(broker, "stays", "online")["last_publish_at"] is None
    assert (listed(broker, "--missing", "0s"), listed(broker, "--missing", "1h")) == (["left"], [])
    assert broker.terminate() == 0
    broker.start()
    after = reaches(broker, "left", "offline")
    assert (after["reason"], after["last_seen_at"]) == ("normal", before["last_seen_at"])
    assert "It last published" in run(broker, "why", "left")
    assert reaches(broker, "stays", "offline")["reason"] == "server_shutting_down"
    broker.client(**stays).publish("t", qos=1)
    since = reaches(broker, "stays", "online")["connected_at"]

    def is_sampled():
        return any(
            b'"publishes":1,"reason":null' in log.read_bytes() for log in broker.folder.glob("**/presence/*.log")
        )

    until(is_sampled, "the open connection is in the write-ahead log", 60)
    broker.terminate(signal.SIGKILL)
    broker.start()
    crashed = reaches(broker, "stays", "offline")
    assert (crashed["reason"], crashed["connected_at"]) == ("unknown", since) and crashed["last_publish_at"]
    assert listed(broker, "--state", "never_connected") == ["unused"]


def test_pages_have_each_device_once_and_examine_a_bounded_number(broker):
    ids = sorted(f"m{number}" for number in range(5100))
    broker.client(**enrol(broker, *ids)[-1])
    assert listed(broker) == ids
    assert listed(broker, "--prefix", "m50") == [it for it in ids if it.startswith("m50")]
    page = api(broker, "GET", "/devices?state=online")[1]
    assert (page["data"], page["meta"]["cursor"]) == ([], ids[4999])
    assert listed(broker, "--state", "online") == ids[-1:]
    for query in ["limit=0", "limit=1001", "missing=5", "state=gone"]:
        assert api(broker, "GET", f"/devices?{query}")[0] == 400


@pytest.mark.parametrize("key", ["peer_cert_as_username", "peer_cert_as_clientid"])
def test_a_revoked_device_is_refused_with_its_secret_and_its_certificate(start, key):
    port = free_port()
    tls = {
        key: "cn",
        "ssl_options.verify": "verify_peer",
        "ssl_options.cacertfile": str(transports.certificates() / "ca.pem"),
    }
    broker = start(transports.settings("ssl", port) | {f"listeners.ssl.default.{k}": v for k, v in tls.items()})

    def by_certificate(code):
        client = RawClient((HOST, port), kind="ssl", context=transports.tls("client"))
        broker.clients.append(client)
        client.connect("another", code=code)
        return client

    unbound = api(broker, "POST", "/devices", {"ids": ["first"]})[1]["unbound_listeners"]
    assert unbound == (["ssl:default"] if key == "peer_cert_as_username" else [])
    client = by_certificate(0)
    name = api(broker, "GET", "/clients")[1]["data"][0][key.removeprefix("peer_cert_as_")]
    [old] = enrol(broker, name)
    run(broker, "devices", "revoke", name)
    client.expect_disconnect(ADMINISTRATIVE_ACTION)
    by_certificate(BANNED)
    assert connack(broker, old) == BANNED
    (broker.folder / "bans.csv").write_text(f"as,who,until\nclientid,{name},2099-01-01T00:00:00Z\n")
    run(broker, "bans", "import", "bans.csv")
    reaches(broker, name, "revoked")
    [new] = enrol(broker, name, replace=True)
    assert connack(broker, new) == BANNED
    run(broker, "bans", "delete", "client", name)
    assert (connack(broker, old), connack(broker, new)) == (BAD_USER_NAME_OR_PASSWORD, 0)
    run(broker, "devices", "revoke", name)
    assert api(broker, "DELETE", "/banned")[0] == 200
    assert connack(broker, new) == BAD_USER_NAME_OR_PASSWORD
    client = by_certificate(0)
    run(broker, "devices", "remove", name, "--yes")
    client.expect_disconnect(ADMINISTRATIVE_ACTION)
    by_certificate(BANNED)
    run(broker, "devices", "remove", name, "--yes")
    assert api(broker, "POST", REMOVE, {"ids": ["unknown"]})[0] == (400 if unbound else 200)
    assert api(broker, "POST", "/banned", {"as": "username", "who": "brief", "until": "2099-01-01T00:00:00Z"})[0] == 200
    assert api(broker, "POST", REMOVE, {"ids": ["brief"]})[0] == (400 if unbound else 200)


@pytest.mark.parametrize("key", ["username", "clientid"])
def test_a_deleted_user_is_disconnected_on_request(start, key):
    rule = {"type": "file", "rules": "allow all publish d/${clientid},u/${username}"}
    authenticator = {"backend": "built_in_database", "user_id_type": key}
    broker = start({"authentication": [authenticator], "authorization.sources": [rule], "node.shards": 2})
    checked = broker.cli("config", "check", str(broker.config_file()))
    broker.expect_log("config_warning.*by taking its client ID")
    for output in (checked.stdout, broker.log()):
        assert ("by taking its client ID" in output) == (key == "username")
    device, login = broker.client(**enrol(broker, "m")[0]), ordinary_user(broker, "ann")
    if key == "username":
        clients = [broker.client(f"c{number}", **login) for number in range(120)]
    else:
        clients = [broker.client("ann", **login | {"user": "any"})]
    run(broker, "users", "delete", "ann", "--disconnect")
    for client in clients:
        client.expect_disconnect(ADMINISTRATIVE_ACTION)
    assert device.publish("u/m", qos=1).code < 0x80


def test_why_tells_a_departed_client_from_an_unknown_one(broker):
    broker.client("left").disconnect()
    until(lambda: "The client sent DISCONNECT" in run(broker, "why", "left"), "the disconnect is known")
    assert "last seen" not in run(broker, "why", "never")
    assert not list(broker.folder.glob("**/presence"))


def test_factory_passwords_are_imported_as_devices(broker):
    table = "user_id,password\nm1,one\nm2,two\n"
    path = USERS.replace("/users", "/import_users?devices=true")
    for row, why in [
        ({"user_id": "a/b", "password": "x"}, "topic level"),
        ({"user_id": "a", "password": "x", "is_superuser": True}, "superuser"),
        ({"user_id": "a", "password_hash": "ab" * 32}, "needs a plain `password`"),
    ]:
        status, answer = api(broker, "POST", path, [{"user_id": "good", "password": "x"}, row])
        assert status == 400 and why in str(answer)
    ran = imported(broker, "users", table + "a/b,x\n", "--devices")
    assert ran.returncode == 1 and "line 4" in ran.stderr, ran
    assert "built-in database was added" in imported(broker, "users", table, "--devices").stderr
    assert "becomes an ordinary user" in imported(broker, "users", table).stderr
    assert api(broker, "GET", "/devices")[1]["data"] == []
    assert imported(broker, "users", table, "--devices").stdout == "2 devices\n"
    assert listed(broker) == ["m1", "m2"]
    assert run(broker, "users", "export").count("$argon2id$") == 2
    login = {"client_id": "m1", "user": "m1", "password": b"one"}
    assert connack(broker, login) == 0
    reaches(broker, "m1", "offline")
    for wrong in {"client_id": "any"}, {"password": b"two"}:
        assert connack(broker, login | wrong) == BAD_USER_NAME_OR_PASSWORD
    run(broker, "devices", "revoke", "m1")
    ran = imported(broker, "users", table, "--devices")
    assert ran.returncode == 1 and "`m1` is revoked" in ran.stderr, ran
    assert connack(broker, login) == BANNED


@pytest.mark.config(
    {"authentication": [{"backend": "built_in_database", "password_hash_algorithm": {"name": "sha256"}}]}
)
def test_factory_passwords_get_a_fast_hash_if_one_is_configured(broker):
    assert imported(broker, "users", "user_id,password\nm1,one\n", "--devices").stdout == "1 devices\n"
    assert "$sha256$" in run(broker, "users", "export")
    assert listed(broker) == ["m1"]
    login = {"client_id": "m1", "user": "m1", "password": b"one"}
    assert connack(broker, login) == 0
    for wrong in {"client_id": "any"}, {"password": b"two"}:
        assert connack(broker, login | wrong) == BAD_USER_NAME_OR_PASSWORD


def retained(broker):
    return sorted(it["topic"] for it in api(broker, "GET", "/mqtt/retainer/messages")[1]["data"])


def delayed(broker):
    return sorted(it["topic"] for it in api(broker, "GET", "/mqtt/delayed/messages")[1]["data"])


def sessions(broker):
    return sorted(it["clientid"] for it in api(broker, "GET", "/clients")[1]["data"])


def with_state(broker, login, topic, delay_s=0):
    """A connected device with a stored session, a retained status and a retained will."""
    will = wire.Will(f"{topic}/status", qos=1, retain=True, props={"will_delay": delay_s})
    client = broker.client(**login, **PERSISTENT, will=will)
    client.subscribe((f"{topic}/commands", 1))
    client.publish(f"{topic}/status", b"on", qos=1, retain=True)
    return client


def leave(broker, client, name):
    client.close()
    until(lambda: not api(broker, "GET", f"/clients/{name}")[1]["connected"], f"{name} is offline")


@pytest.mark.config(
    {"node.shards": 2, "authorization": {"no_match": "allow", "sources": [{"type": "built_in_database"}]}}
)
def test_removed_devices_leave_nothing_to_the_next_owner(broker):
    logins = dict(zip(["a", "a-off", "b"], enrol(broker, "a", "a-off", "b"), strict=True))
    service = broker.client("a-service", **ordinary_user(broker, "a-service"))
    clients = {name: with_state(broker, login, f"d/{name}", 600 * (name != "a")) for name, login in logins.items()}
    leave(broker, clients["a-off"], "a-off")
    service.publish("d/a-off/commands", b"for the first owner", qos=1)
    clients["a"].publish("$delayed/600/reports", qos=1)
    for topic in "d/a-off/commands", "d/b/relay/a", "d/all":
        service.publish(f"$delayed/600/{topic}", qos=1)
    service.subscribe(("d/+/status", 0))
    assert service.payloads(3) == [b"on"] * 3
    rules = [{"topic": "x", "action": "all", "permission": "deny"}]
    assert api(broker, "POST", f"{RULES}/users", [{"username": it, "rules": rules} for it in logins])[0] == 200
    assert api(broker, "POST", f"{RULES}/clients", [{"clientid": "a", "rules": rules}])[0] == 200
    until(lambda: any(b"a-off" in it.read_bytes() for it in broker.folder.glob("**/presence/*.log")), "it is recorded")

    command = ("devices", "remove", "--prefix", "a", "--retained", "d/${clientid}/#", "--json")
    preview = broker.cli(*command, "--config", str(broker.config_file()))
    expected = {"devices": 2, "names": ["a", "a-off"], "credentials": 2, "sessions": 2, "connected": 1}
    expected |= {"queued_messages": 1, "acl_rules": 3, "retained_messages": 2, "delayed_messages": 2, "unknown": []}
    assert (preview.returncode, json.loads(preview.stdout)) == (1, expected) and "--yes" in preview.stderr
    assert json.loads(run(broker, *command, "--yes")) == expected
    clients["a"].expect_disconnect(ADMINISTRATIVE_ACTION)
    api(broker, "POST", "/publish", {"topic": "d/last/status", "payload": "no will came first"})
    assert service.payloads(1) == [b"no will came first"]
    assert not any(json.loads(run(broker, *command, "--yes")).values())

    broker.kill()
    broker.start()
    assert (listed(broker), sessions(broker), retained(broker)) == (["b"], ["b"], ["d/b/status"])
    assert delayed(broker) == ["d/all", "d/b/relay/a"]
    assert [it["username"] for it in api(broker, "GET", f"{RULES}/users")[1]["data"]] == ["b"]
    assert api(broker, "GET", f"{RULES}/clients")[1]["data"] == []
    assert connack(broker, logins["a"]) == BANNED
    [new] = enrol(broker, "a-off", replace=True)
    assert reaches(broker, "a-off", "never_connected") is None
    assert not broker.client(**new, **PERSISTENT).resumed


def test_a_deleted_device_loses_its_offline_session_and_its_will(broker):
    leave(broker, with_state(broker, enrol(broker, "m")[0], "d/m", 600), "m")
    run(broker, "users", "delete", "m", "--disconnect")
    enrol(broker, "m")
    assert (sessions(broker), reaches(broker, "m", "never_connected")) == ([], None)
    assert api(broker, "GET", "/mqtt/retainer/message/d%2Fm%2Fstatus")[1]["payload"] == "b24="


@pytest.mark.config({"authorization": {"no_match": "allow", "sources": [{"type": "built_in_database"}]}})
def test_an_id_that_is_not_enrolled_is_only_a_client_id(broker):
    removed, spared = (broker.client(name, user="gateway") for name in ("gateway", "other"))
    rules = [{"username": "gateway", "rules": [{"topic": "x", "action": "all", "permission": "deny"}]}]
    assert api(broker, "POST", f"{RULES}/users", rules)[0] == 200
    run(broker, "devices", "remove", "gateway", "--yes")
    removed.expect_disconnect(ADMINISTRATIVE_ACTION)
    assert spared.publish("t", qos=1).code < 0x80
    assert [(it["as"], it["who"]) for it in api(broker, "GET", "/banned")[1]["data"]] == [("clientid", "gateway")]
    assert len(api(broker, "GET", f"{RULES}/users")[1]["data"]) == 1
    assert run(broker, "devices", "remove", "--prefix", "none", "--yes").endswith("No device matches.\n")


def test_an_unknown_id_is_named_and_banned_only_on_request(broker):
    def banned():
        return {it["who"] for it in api(broker, "GET", "/banned")[1]["data"]}

    enrol(broker, "m1", "m2")
    ran = broker.cli("devices", "remove", "m1", "m2, m3", "--yes", "--config", str(broker.config_file()))
    assert ran.returncode == 1 and "Unknown ID:         m2, m3\n" in ran.stdout, ran
    assert (listed(broker), banned()) == (["m2"], {"m1"})
    run(broker, "devices", "remove", "m1", "m4", "--ban-unknown", "--yes")
    assert banned() == {"m1", "m4"}


def test_a_removal_is_bound_to_its_preview(broker):
    def remove(*options):
        return broker.cli("devices", "remove", "--config", str(broker.config_file()), "--prefix", *options)

    def confirmation():
        return re.search(r"--yes --if-match \w+", remove("a").stderr)[0].split()

    enrol(broker, "a1")
    first = confirmation()
    assert remove("a", "--retained", "${clientid}", *first).returncode == 1
    enrol(broker, "a2")
    assert "has changed" in remove("a", *first).stderr
    second = confirmation()
    enrol(broker, "b1")
    assert listed(broker) == ["a1", "a2", "b1"]
    assert remove("a", *second).returncode == 0
    assert listed(broker) == ["b1"]


@pytest.mark.config({"authentication": [{"backend": "built_in_database"}]})
def test_the_sessions_of_a_deleted_user_can_be_ended_later(broker):
    client = broker.client("c", **ordinary_user(broker, "ann"), **PERSISTENT)
    run(broker, "users", "delete", "ann")
    client.expect_disconnect(ADMINISTRATIVE_ACTION)
    assert sessions(broker) == ["c"]
    run(broker, "users", "delete", "ann", "--disconnect")
    assert sessions(broker) == []


def test_a_removal_stays_within_its_tenant_and_keeps_wills_if_it_cannot_ban(start):
    attribute = {"set_as_attr": "tenant", "expression": "username"}
    settings = {"tenants.attribute": "tenant", "tenants.isolate": True, "mqtt.client_attrs_init": [attribute]}
    broker = start(settings | {"authentication": [{"backend": "built_in_database"}]})
    logins = {name: ordinary_user(broker, name) | {"client_id": "d"} for name in "abc"}
    clients = {name: with_state(broker, login, "d") for name, login in logins.items()}
    for client in clients.values():
        client.publish("$delayed/600/later", qos=1)
    api(broker, "POST", "/publish", {"topic": "$delayed/600/tenants/a/d/commands", "payload": "x", "qos": 1})
    assert api(broker, "POST", REMOVE, {"ids": ["tenant:a:d"], "retained": "#"})[0] == 400
    run(broker, "devices", "remove", "tenant:a:d", "--retained", "+/+/${clientid}/#", "--yes")
    assert len(retained(broker)) == 3
    run(broker, "devices", "remove", "tenant:a:d", "--retained", "${clientid}/#", "--yes")
    run(broker, "devices", "remove", "--tenant", "b", "--retained", "#", "--yes")
    assert (retained(broker), delayed(broker)) == (["tenants/c/d/status"], ["tenants/c/later"])
    run(broker, "bans", "delete", "client", "tenant:a:d")
    run(broker, "bans", "delete", "clients", "tenant:b:(?s).*")
    assert connack(broker, logins["a"]) == connack(broker, ordinary_user(broker, "b") | {"client_id": "d"}) == 0
    assert run(broker, "devices", "remove", "--tenant", "idle", "--yes").endswith("the tenant is banned.\n")
    run(broker, "bans", "delete", "clients", "tenant:idle:(?s).*")

    (broker.folder / "bans.csv").write_text("as,who\n" + "".join(f"clientid_re,x{it}.*\n" for it in range(100)))
    run(broker, "bans", "import", "bans.csv")
    assert "limit of 100" in api(broker, "POST", REMOVE, {"tenant": "c"})[1]["message"]
    clients["c"].close()
    status = "/mqtt/retainer/message/tenants%2Fc%2Fd%2Fstatus"
    until(lambda: api(broker, "GET", status)[1]["payload"] == "Z29uZQ==", "the will is published")


def test_a_removal_spans_batches_and_refuses_unclear_selections(broker):
    ids = [f"m{number}" for number in range(2100)]
    enrol(broker, *ids, "other")
    ordinary_user(broker, "service")
    for body, why in [
        ({}, "exactly one"),
        ({"prefix": ""}, "exactly one"),
        ({"prefix": "m", "ids": ["other"]}, "exactly one"),
        ({"ids": ["other", "service"]}, "ordinary user"),
        ({"ids": ["#"]}, "topic level"),
        ({"tenant": "acme"}, "by ID or prefix"),
        ({"prefix": "m", "retained": "d/${id}/#"}, "placeholders"),
        ({"ids": ["m0"], "retained": "d/+/config"}, "other devices"),
        ({"prefix": "m", "retained": "#/${clientid}"}, "`retained`"),
    ]:
        status, answer = api(broker, "POST", REMOVE, body)
        assert status == 400 and why in answer["message"], body
    assert api(broker, "POST", f"{REMOVE}?dryrun=true", {"prefix": "m"})[0] == 400
    (broker.folder / "ids").write_text("\n".join(ids[:1050]))
    assert "Credentials:        1050\n" in run(broker, "devices", "remove", "--names", "ids", "--yes")
    answer = api(broker, "POST", REMOVE, {"prefix": "m"})[1]
    assert (answer["credentials"], len(answer["names"]), listed(broker)) == (1050, 20, ["other"])


@pytest.mark.parametrize("isolate", [False, True])
def test_removing_a_tenant_spares_the_others(start, isolate):
    attribute = {"set_as_attr": "tenant", "expression": "nth(1, tokens(username, '-'))"}
    settings = {"node.shards": 2, "tenants.attribute": "tenant", "tenants.isolate": isolate}
    broker = start(
        settings | {"authentication": [{"backend": "built_in_database"}], "mqtt.client_attrs_init": [attribute]}
    )
    names = ["a.b-1", "axb-1"]
    if isolate:
        logins = [ordinary_user(broker, name) | {"client_id": "x-tenant:a.b:1"} for name in names]
        for body in {"prefix": "a"}, {"ids": ["dev"]}, {"tenant": "a.b", "retained": "${clientid}"}, {"tenant": "#"}:
            assert api(broker, "POST", REMOVE, body)[0] == 400, body
    else:
        logins = enrol(broker, *names)
    removed, spared = (with_state(broker, login, login["user"]) for login in logins)
    body = {"tenant": "a.b"} | ({} if isolate else {"retained": "${username}/#"})
    answer = api(broker, "POST", REMOVE, body)[1]
    assert (answer["names"], answer["sessions"], answer["retained_messages"]) == (["a.b-1"], 1, 1)
    removed.expect_disconnect(ADMINISTRATIVE_ACTION)
    assert spared.publish("t", qos=1).code < 0x80
    assert sessions(broker) == ["tenant:axb:x-tenant:a.b:1" if isolate else "axb-1"]
    assert retained(broker) == ["tenants/axb/axb-1/status" if isolate else "axb-1/status"]
    assert [it["user_id"] for it in api(broker, "GET", USERS)[1]["data"]] == ["axb-1"]
    if isolate:
        assert connack(broker, ordinary_user(broker, "a.b-2") | {"client_id": "new"}) == BANNED
