"""Clients that databases and directories know, with real servers of each kind."""

import datetime
import os
import signal
import socket
import time

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256

import transports
import wire
from bridges import ok
from broker import HOST, until
from databases import KINDS, PASSWORDS, SECRET, MongoMember, MySql, OracleMySql, hashed
from test_fleet_login import at_once, hashes, slow_hash
from test_prefilled_forms import assert_serves_alice, save_form

pytestmark = [pytest.mark.skein, pytest.mark.access]
MALFORMED_PACKET, BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED, SERVER_UNAVAILABLE, SERVER_BUSY = 0x81, 0x86, 0x87, 0x88, 0x89
# What clients call themselves to be somebody else, to all of these servers at once.
NAMES = [
    "ALICE",
    "alice ",
    "al\u00ecce",
    "*",
    "a*",
    "' OR '1'='1",
    "' OR 1=1 -- ",
    '" OR ""="',
    "alice'; DROP TABLE mqtt_user; --",
    "\\' OR 1=1 #",
    "x' UNION SELECT 'alice', '$plain$open sesame', '', 1 -- ",
    "*)(uid=*))(|(uid=*",
    "alice)(objectClass=*",
    "alice\\2a",
    "alice,dc=example",
    "alice\r\nHGETALL mqtt_user:root",
    "alice password_hash",
    '{"$gt": ""}',
    '{"$ne": null}',
    "'; return true; //",
    "$username",
    "${username}",
    "$1",
    "?",
]
SERVERS = KINDS | {"oracle_mysql": OracleMySql}


@pytest.fixture(scope="module")
def running():
    """Starts each server when it is wanted first: `running(kind)`."""
    servers = {}

    def one(kind):
        if kind not in servers:
            servers[kind] = SERVERS[kind]()
        return servers[kind]

    yield one
    for server in servers.values():
        server.remove()


@pytest.fixture(params=list(SERVERS))
def server(request, running):
    return running(request.param)


def code(broker, user, password=None, client="c") -> int:
    """What a client is told that wants to connect."""
    client_ = broker.dial()
    password = PASSWORDS.get(user, PASSWORDS["alice"]) if password is None else password
    client_.send(wire.connect(wire.V5, client, user=user, password=password.encode()))
    return client_.expect(wire.CONNACK).code


def test_who_a_client_is_and_what_it_may(start, server):
    broker = start({"authentication": [server.authenticator()], "authorization.sources": [server.source()]})
    assert code(broker, "alice", "wrong") == code(broker, "nobody") == code(broker, "alice", "") == BAD_USER_NAME_OR_PASSWORD

    def rights(user):
        client = broker.client("c", user=user, password=PASSWORDS[user].encode())
        published = [client.publish(topic, b"", 1).code != NOT_AUTHORIZED for topic in ("up/c/x", "up/d/x", "other")]
        return published + [client.subscribe(("up/c/#", 1)).code < 0x80]

    assert rights("alice") == [True, False, False, True]
    assert rights("bob") == [False, False, False, False]
    assert rights("root") == [True, True, True, True]


def test_the_api_takes_flat_keys_with_the_password_and_the_ca_inline(start, server):
    broker, place = start(), server.place(True)
    with open(place.pop("cacertfile")) as authority:
        place["ssl"] = {"enable": True, "cacertfile": authority.read()}
    del place["password_file"]
    if "name" in place:
        place["database"] = place.pop("name")
    backend = server.authenticator()["backend"]
    flat = place | {"backend": backend, "password": SECRET, "request_timeout": "8s", "password_hash_algorithm": {"name": "auto"}}
    assert SECRET not in broker.ask("POST", "/api/v5/authentication", flat) + broker.get("/api/v5/configs")
    assert (code(broker, "alice"), code(broker, "alice", "wrong")) == (0, BAD_USER_NAME_OR_PASSWORD)


def test_the_prefilled_forms_of_the_dashboard_work(start, server):
    broker, place = start(), server.place(False)
    typed = {"server": f"{HOST}:{server.port}", "username": place["username"], "password": SECRET}
    typed |= {field: place[key] for field, key in (("database", "name"), ("base_dn", "base_dn")) if key in place}
    for chain, collection in (("authenticators", "mqtt_user"), ("sources", "mqtt_acl")):
        save_form(broker, chain, server.kind, typed | ({"collection": collection} if server.kind == "mongodb" else {}))
    assert_serves_alice(broker, PASSWORDS["alice"].encode(), "up/c/x")


@pytest.mark.parametrize("kind", ["postgresql", "mysql"])
def test_a_connection_test_checks_the_columns_of_the_query(start, running, kind):
    broker, server = start(), running(kind)
    place = {"server": f"{HOST}:{server.port}", "database": server.place(False)["name"], "username": "skein", "password": SECRET}
    users, rules = ("/authentication/probe", "backend", "mqtt_user"), ("/authorization/probe", "type", "mqtt_acl")

    def probe(chain, columns, name="${username}"):
        path, key, table = chain
        query = f"SELECT {columns} FROM {table} WHERE username = {name}"
        return ok(broker, "POST", path, {"settings": place | {key: kind, "query": query}})

    assert probe(users, "password_hash, salt") == probe(users, "digest AS PASSWORD") == {"result": "connected"}
    assert probe(rules, "username, permission, action, topic, qos") == {"result": "connected"}
    for chain, columns, reason in [
        (users, "salt", "must select `password_hash`"),
        (users, "*", "unknown column `digest`"),
        (users, "misspelt", "misspelt"),
        (rules, "permission, topic", "must select `action`"),
        (rules, "*", "unknown column `id`"),
    ]:
        found = probe(chain, columns)
        assert found["result"] == "failed" and reason in found["reason"], found
    if kind == "mysql":
        assert "must select `username`" in probe(users, "password_hash", "TRIM(${username})")["reason"]


def test_no_name_is_more_than_a_name(start, server):
    broker = start({"authentication": [server.authenticator()], "authentication_settings.wrong_passwords.delay": "0s"})
    for name in NAMES:
        # A user name with control characters does not come as far as the database.
        refusal = BAD_USER_NAME_OR_PASSWORD if name.isprintable() else MALFORMED_PACKET
        assert code(broker, name) == refusal, name
        assert code(broker, "alice", name) == BAD_USER_NAME_OR_PASSWORD, name
    assert code(broker, "alice") == code(broker, "bob") == 0, "nothing is broken"


SECURE = pytest.mark.parametrize("kind,tls", [("postgresql", True), ("mysql", True), ("redis", True), ("mongodb", True), ("ldap", True), ("ldap", "starttls")])
# MongoDB's driver repeats a failed handshake until the timeout.
DEFAULT_TIMEOUT = {"questions": {}}


@SECURE
def test_a_server_has_to_prove_who_it_is(start, running, kind, tls):
    server = running(kind)
    known = server.authenticator(tls)
    section = known["ldap" if kind == "ldap" else "database"]
    stranger = server.authenticator(tls)
    # Nobody whom the machine trusts has certified it.
    del stranger["ldap" if kind == "ldap" else "database"]["cacertfile"]
    assert "localhost" in section.get("server", section.get("url"))
    assert code(start({"authentication": [known]}), "alice") == 0
    broker = start({"authentication": [stranger | DEFAULT_TIMEOUT]})
    # Its circuit breaker opens if it runs for long enough.
    broker.expect_log("A backend does not answer")
    assert code(broker, "alice") == SERVER_UNAVAILABLE


@pytest.fixture
def strict(kind):
    """A server that wants certificates; there for longer than the brokers that ask it."""
    server = KINDS[kind](strict=True)
    yield server
    server.remove()


@pytest.mark.variant
@SECURE
def test_a_server_can_want_to_know_who_asks(strict, start, tls):
    own = {name: str(transports.certificates() / file) for name, file in (("certfile", "client.pem"), ("keyfile", "client.key"))}
    assert code(start({"authentication": [strict.authenticator(tls, **own)]}), "alice") == 0
    without_certificate = start({"authentication": [strict.authenticator(tls) | DEFAULT_TIMEOUT]})
    # Its circuit breaker opens if it runs for long enough.
    without_certificate.expect_log("A backend does not answer")
    assert code(without_certificate, "alice") == SERVER_UNAVAILABLE


def test_one_that_goes_and_comes_back(start, server, tmp_path, at_most):
    (tmp_path / "users").write_text("carol:$plain$c\n")
    known = server.authenticator() | {"questions": {"timeout": "1s"}}
    broker = start({"authentication": [{"file": str(tmp_path / "users")}, known]})
    broker.expect_log("A backend does not answer")
    until(lambda: code(broker, "alice") == 0, "it answers within the short timeout", pause=0.2)
    server.stop()
    begin = time.monotonic()
    assert {code(broker, "alice", client=f"c{number}") for number in range(20)} <= {SERVER_UNAVAILABLE, SERVER_BUSY}
    assert time.monotonic() - begin < at_most(8), "after five questions nobody waits"
    assert code(broker, "carol", "c") == 0, "others know her"
    assert broker.metrics()['skein_backend_up{backend="authentication[1]"}'] == 0
    server.start()
    # The circuit breaker's pause doubles while the server starts, up to 30 s.
    until(lambda: code(broker, "alice") == 0, "it is asked again", 40, pause=0.2)


@pytest.mark.variant
def test_a_kept_connection_that_was_closed_costs_nobody_anything(start, server):
    broker = start({"authentication": [server.authenticator() | {"questions": {"pool_size": 1, "timeout": "8s"}}]})
    assert code(broker, "alice") == 0
    server.stop()
    server.start()
    assert code(broker, "alice") == 0, "it is asked over a new one"


@pytest.mark.parametrize("kind", ["postgresql", "mysql"])
def test_tables_as_others_have_them(start, running, kind):
    """Bare digests with their salt in a column of its own, and passwords that the database compares."""
    server = running(kind)
    query = "SELECT username, digest AS password_hash, salt, is_superuser FROM mqtt_user WHERE username = '${username}'"
    digests = server.authenticator(query=query) | {"password_hash_algorithm": {"name": "sha256", "salt_position": "prefix"}}
    broker = start({"authentication": [digests]})
    assert code(broker, "alice") == 0 and code(broker, "alice", "x") == BAD_USER_NAME_OR_PASSWORD
    digest = {"postgresql": "encode(sha256(convert_to(salt || ${password}, 'UTF8')), 'hex')", "mysql": "SHA2(CONCAT(salt, ${password}), 256)"}[kind]
    query = f"SELECT username, is_superuser FROM mqtt_user WHERE username = ${{username}} AND digest = {digest}"
    broker = start({"authentication": [server.authenticator(query=query)]})
    assert code(broker, "alice") == 0 and code(broker, "alice", "x") == BAD_USER_NAME_OR_PASSWORD


@pytest.mark.parametrize("query,kept", [("GET mqtt_hash:${username}", "auto"), ("GET mqtt_word:${username}", "plain")])
def test_redis_can_have_a_plain_string_for_each_user(start, running, query, kept):
    known = running("redis").authenticator(query=query) | {"password_hash_algorithm": {"name": kept}}
    broker = start({"authentication": [known]})
    for user in PASSWORDS:
        assert code(broker, user) == 0 and code(broker, user, "x") == BAD_USER_NAME_OR_PASSWORD
    assert code(broker, "nobody") == code(broker, "alice", "") == BAD_USER_NAME_OR_PASSWORD


def test_documents_as_others_have_them(start, running):
    """Filters with operators, and bare digests with their salt in a field of its own."""
    known = running("mongodb").authenticator(collection="devices", filter={"$or": [{"id": {"$in": ["${clientid}-1"]}}, {"id": "${username}"}]})
    broker = start({"authentication": [known | {"password_hash_algorithm": {"name": "sha256", "salt_position": "prefix"}}]})
    assert code(broker, "alice", client="c") == code(broker, "c-1", PASSWORDS["alice"], "d") == 0
    assert code(broker, "alice", client="d") == code(broker, "c-1", "x") == BAD_USER_NAME_OR_PASSWORD


@pytest.mark.variant
def test_one_of_several_servers_answers_whoever_is_gone(start):
    members = [MongoMember() for _ in range(3)]
    try:
        leader, second, third = members
        leader.lead([second, third])
        # Those that are named follow, and say who leads.
        known = leader.authenticator(server=f"{HOST}:{second.port},{HOST}:{third.port}")
        broker = start({"authentication": [known]})
        broker.expect_log("A backend does not answer")
        assert code(broker, "alice") == 0 and code(broker, "alice", "x") == BAD_USER_NAME_OR_PASSWORD
        for gone in (leader, second):
            gone.stop()
            until(lambda: code(broker, "bob") == 0, "another one answers, though it may not lead", 20, pause=0.1)
    finally:
        for member in members:
            member.remove()


def test_a_directory_can_show_hashes(start, running):
    broker = start({"authentication": [running("ldap").authenticator(method="hash")]})
    assert code(broker, "alice") == 0 and code(broker, "alice", "x") == BAD_USER_NAME_OR_PASSWORD
    assert code(broker, "root") == code(broker, "root", "$econd") == 0, "every value of userPassword counts"


def test_a_question_that_makes_no_sense_is_told(start, running, idle):
    broker = start({"authentication": [running("postgresql").authenticator(query="SELECT x FROM nowhere WHERE u = ${username}")]})
    broker.expect_log('A backend\'s response is unusable, so a client is refused.*relation "nowhere" does not exist')
    assert code(broker, "alice") == SERVER_UNAVAILABLE
    until(lambda: "does not exist" in broker.log(), "the log says why")
    idle.settings["authentication"] = [running("postgresql").authenticator(query="SELECT 1 WHERE u = 'x-${username}'")]
    ran = idle.cli("run", "--config", str(idle.config_file()))
    assert ran.returncode == 1 and "`authentication[0].database.query`: a placeholder (`${...}`) is inside a quoted string" in ran.stderr


def may_publish(broker, user, *topics) -> list:
    client = broker.client("c", user=user, password=PASSWORDS.get(user, PASSWORDS["alice"]).encode())
    return [client.publish(topic, b"", 1).code < 0x80 for topic in topics]


def test_postgresql_column_types_never_skip_a_deny_rule(start, running, tmp_path):
    server = running("postgresql")
    server.execute(
        """CREATE TYPE verdict AS ENUM ('allow', 'deny');
        CREATE TABLE typed_acl (permission verdict, action char(12), topic text, ipaddr inet, network cidr, since timestamp);
        INSERT INTO typed_acl VALUES ('deny', 'publish', 'all', NULL, NULL, NULL), ('deny', 'publish', 'here', '127.0.0.1', '127.0.0.0/8', now()),
            ('deny', 'publish', 'there', '2001:db8::1/64', '192.0.2.0/24', NULL);
        INSERT INTO typed_acl SELECT 'allow', 'all', repeat('x', 2000) || n FROM generate_series(1, 200) AS n"""
    )
    (tmp_path / "acl").write_text("allow all publish #\n")

    def broker_with(column):
        source = server.source(query=f"SELECT permission, action, topic, {column} AS ipaddr FROM typed_acl") | {"questions": {"no_answer": "ignore", "timeout": "8s"}}
        return start({"authentication": [server.authenticator()], "authorization.sources": [source, {"path": str(tmp_path / "acl")}]})

    for column in ("ipaddr", "network"):
        assert may_publish(broker_with(column), "bob", "all", "here", "there") == [False, False, True]
    broker = broker_with("since")
    message = "column `ipaddr` has the unsupported type timestamp"
    broker.expect_log(message)
    assert may_publish(broker, "bob", *(f"t{number}" for number in range(6))) == [False] * 6
    assert broker.metrics()['skein_backend_up{backend="authorization.sources[0]"}'] == 1
    until(lambda: message in broker.log(), "the log names the column")


def test_postgresql_names_can_be_padded_or_uuids(start, running):
    server, device = running("postgresql"), "0a1b2c3d-0000-4000-8000-00000000000f"
    server.execute(f"CREATE TABLE typed_user AS SELECT 'alice'::char(16) AS username, '{device}'::uuid AS clientid, '{hashed('alice')}'::char(200) AS password_hash")
    for column in ("username", "clientid"):
        broker = start({"authentication": [server.authenticator(query=f"SELECT {column}, password_hash FROM typed_user WHERE {column} = ${{{column}}}")]})
        assert code(broker, "alice", client=device) == 0
        assert code(broker, "alice ", client=device.upper()) == BAD_USER_NAME_OR_PASSWORD


def test_postgresql_keeps_no_prepared_statement(start, running):
    """PgBouncer in transaction mode would lose it, and a schema change would invalidate it."""
    server = running("postgresql")
    server.execute("CREATE TABLE changing_user AS SELECT username, password_hash FROM mqtt_user")
    query = "SELECT username, password_hash FROM changing_user WHERE username = ${username} AND NOT EXISTS (SELECT FROM pg_prepared_statements)"
    broker = start({"authentication": [server.authenticator(query=query) | {"questions": {"pool_size": 1, "timeout": "8s"}}]})
    assert code(broker, "alice") == 0
    server.execute("ALTER TABLE changing_user ALTER COLUMN password_hash TYPE varchar(200)")
    assert code(broker, "alice") == 0


@pytest.mark.parametrize("more", ["", ", ipaddress, qos, retain"])
def test_mysql_queries_need_not_select_the_name(start, running, more):
    server = running("mysql")
    users = server.authenticator(query="SELECT password_hash, salt, is_superuser FROM mqtt_user WHERE username = ${username} LIMIT 1")
    table = f"(SELECT *, '{HOST}' AS ipaddress FROM mqtt_acl) acl"
    rules = server.source(query=f"SELECT action, permission, topic{more} FROM {table} where username = ${{username}} and ipaddress = ${{peerhost}}")
    (file := server.folder / "users").write_text("Alice:$plain$x\n")
    chain = [{"file": str(file)}, users]
    broker = start({"authentication": chain, "authorization.sources": [rules], "authentication_settings.wrong_passwords.delay": "0s"})
    for name in filter(str.isprintable, NAMES):
        assert code(broker, name) == BAD_USER_NAME_OR_PASSWORD, name
    alice = broker.client("c", user="alice", password=PASSWORDS["alice"].encode())
    assert [alice.publish(topic, b"", 1).code == NOT_AUTHORIZED for topic in ("up/c/x", "up/c/secret")] == [False, True]
    assert broker.client("d", user="Alice", password=b"x").publish("up/d/x", b"", 1).code == NOT_AUTHORIZED


def test_mysql_flags_can_be_bits(start, running):
    server = running("mysql")
    known = server.authenticator(query="SELECT username, password_hash, is_superuser FROM bit_user WHERE username = ${username}")
    broker = start({"authentication": [known], "authorization.sources": [server.source()]})
    assert may_publish(broker, "root", "a") + may_publish(broker, "bob", "a") == [True, False]


class SelfCertifiedMySql(MySql):
    """Has certificates like those that MySQL generates: a CA of its own, and no host name."""

    def prepare(self):
        keys = {name: rsa.generate_private_key(65537, 2048) for name in ("ca", "server")}
        names = {name: x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"MySQL_Server_Auto_Generated_{name}")]) for name in keys}
        now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
        for serial, (name, key) in enumerate(keys.items(), 1):
            builder = x509.CertificateBuilder(names["ca"], names[name], key.public_key(), serial, now - day, now + day)
            builder = builder.add_extension(x509.BasicConstraints(name == "ca", None), critical=True)
            self.write(f"{name}.pem", builder.sign(keys["ca"], SHA256()).public_bytes(serialization.Encoding.PEM).decode())
        self.write("server.key", keys["server"].private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode())
        super().prepare()


@pytest.fixture
def self_certified():
    server = SelfCertifiedMySql()
    yield server
    server.remove()


def test_mysql_can_be_verified_by_its_ca_alone(self_certified, start):
    own, other = str(self_certified.folder / "ca.pem"), str(transports.certificates() / "ca.pem")
    for cacertfile, verify_hostname, expected in [(own, False, 0), (own, True, SERVER_UNAVAILABLE), (other, False, SERVER_UNAVAILABLE)]:
        broker = start({"authentication": [self_certified.authenticator(True, cacertfile=cacertfile, verify_hostname=verify_hostname)]})
        broker.expect_log("A backend does not answer")
        assert code(broker, "alice") == expected


def test_mongodb_views_work(start, running):
    server = running("mongodb")
    with server.client(username="admin", password=SECRET) as client:
        client.mqtt.accounts.insert_one({"login": "alice", "secret": hashed("alice")})
        client.mqtt.create_collection("user_view", viewOn="accounts", pipeline=[{"$project": {"username": "$login", "password_hash": "$secret"}}])
        client.mqtt.create_collection("acl_view", viewOn="mqtt_acl", pipeline=[])
    broker = start({"authentication": [server.authenticator(collection="user_view")], "authorization.sources": [server.source(collection="acl_view")]})
    assert may_publish(broker, "alice", "up/c/x", "up/c/secret") == [True, False]


def test_mongodb_uses_an_index_with_the_simple_collation(start, running):
    """The collection has a case-insensitive collation; the index is the one from the guide."""
    server = running("mongodb")
    with server.client(username="admin", password=SECRET) as client:
        client.mqtt.mqtt_user.create_index("username", name="exact", collation={"locale": "simple"})
        assert code(start({"authentication": [server.authenticator()]}), "alice") == 0
        uses = {index["name"]: index["accesses"]["ops"] for index in client.mqtt.mqtt_user.aggregate([{"$indexStats": {}}])}
    assert uses["exact"] >= 1


@pytest.mark.parametrize("kind", ["http", "ldap", "redis"])
def test_a_request_that_times_out_is_ended_by_closing_its_connection(start, kind):
    with socket.create_server((HOST, 0)) as silent:
        address = f"{HOST}:{silent.getsockname()[1]}"
        place = {
            "http": {"http": {"url": f"http://{address}/"}},
            "ldap": {"ldap": {"url": f"ldap://{address}", "base_dn": "dc=example"}},
            "redis": {"database": {"server": address}},
        }
        broker = start({"authentication": [{"backend": kind, "questions": {"timeout": "1s"}} | place[kind]]})
        broker.expect_log("A backend does not answer")
        assert code(broker, "alice") == SERVER_UNAVAILABLE
        silent.settimeout(30)
        stream, _ = silent.accept()
        stream.settimeout(30)
        with stream, stream.makefile("rb") as sent:
            assert sent.read(), "a request, and then the end"


def test_mongodb_recovers_after_it_hung(start, running):
    server = running("mongodb")
    broker = start({"authentication": [server.authenticator() | {"questions": {"pool_size": 1, "timeout": "5s"}}]})
    assert code(broker, "alice") == 0
    server.process.send_signal(signal.SIGSTOP)
    # Its threads run on until each has seen the signal.
    os.waitpid(server.process.pid, os.WUNTRACED)
    try:
        assert code(broker, "alice") == SERVER_UNAVAILABLE
    finally:
        server.process.send_signal(signal.SIGCONT)
    assert code(broker, "bob") == 0, "the late answer about alice is not taken for his"


@pytest.mark.variant
def test_a_slow_hash_from_a_database_is_computed_once_until_it_changes(start, running):
    server = running("postgresql")
    server.execute(f"INSERT INTO mqtt_user (username, password_hash) VALUES ('fleet', '{slow_hash('old')}')")
    # The whole pool logs in with SCRAM at once, which takes an unoptimised broker seconds on a busy machine.
    broker = start({"authentication": [server.authenticator() | {"questions": {"timeout": "30s"}}]})
    assert at_once(broker, [("fleet", "old")] * 50) == [0] * 50
    assert hashes(broker) == 1
    server.execute(f"UPDATE mqtt_user SET password_hash = '{slow_hash('new')}' WHERE username = 'fleet'")
    assert at_once(broker, [("fleet", "old")] * 50) == [BAD_USER_NAME_OR_PASSWORD] * 50
    assert (code(broker, "fleet", "new"), hashes(broker)) == (0, 3)
    server.execute("DELETE FROM mqtt_user WHERE username = 'fleet'")
    assert code(broker, "fleet", "new") == code(broker, "nobody", "new") == BAD_USER_NAME_OR_PASSWORD
    assert hashes(broker) == 5, "unknown users share no result"
