"""Actions that write to databases, and the contract of all actions, with the guide's examples and real servers."""

import contextlib
import csv
import http.server
import io
import json
import queue
import re
import select
import socket
import socketserver
import subprocess
import threading
import urllib.parse

import pytest

import targets
import wire
from bridges import ok
from broker import HOST, until
from databases import SECRET
from kafka import Kafka
from targets import HOSTILE, Bridge, example, one_batch, trust

pytestmark = [pytest.mark.skein, pytest.mark.integration]


class Database:
    """One type of action and its server. Its table is `readings`."""

    address_key, password_key, database = "server", "password", "mqtt"
    # Whether it refuses text as a temperature, and whether `rows` are in the order of arrival.
    refuses_text = keeps_order = True

    def __init__(self) -> None:
        self.server = self.server_type()

    def settings(self, tls: bool = False) -> dict:
        address = f"localhost:{self.server.tls_port}" if tls else f"{HOST}:{self.server.port}"
        return {self.address_key: address, self.password_key: SECRET} | (trust() if tls else {})

    def bridge(self, start, connector: dict | None = None, action: dict | None = None) -> Bridge:
        return Bridge(start, example(self.heading), self.kind, self.settings() | (connector or {}), action)

    def drop(self) -> None:
        self.server.sql("DROP TABLE IF EXISTS readings")

    def create(self) -> None:
        self.server.sql(example(self.heading, "sql"))

    def rows(self) -> list[dict]:
        return self.server.rows("readings")

    def text_note(self) -> dict:
        """The settings of an action that stores a note of any type as text."""
        return {}

    def readings(self) -> list[tuple]:
        return sorted((float(row["temp"]), row["clientid"], row["note"]) for row in self.rows())

    def temps(self) -> list[float]:
        return [reading[0] for reading in self.readings()]


class PostgreSql(Database):
    kind, heading, server_type = "pgsql", "PostgreSQL and TimescaleDB", targets.PostgreSql
    denied, missing = 'password authentication failed for user "skein"', 'relation "readings" does not exist'
    blocked_query = "SELECT ${username} AS password_hash FROM pg_sleep(600)"

    def settings(self, tls: bool = False) -> dict:
        return super().settings(tls) | {"database": "postgres"}

    @contextlib.contextmanager
    def blocked(self):
        """No temperature of 1 can be written. Yields a function for the IDs of the requests that wait."""
        self.server.sql("CREATE UNIQUE INDEX ON readings (temp)")
        waiting = "SELECT pid, extract(epoch FROM xact_start) FROM pg_stat_activity WHERE wait_event_type = 'Lock' OR wait_event = 'PgSleep'"
        with subprocess.Popen(self.server.psql(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
            print("BEGIN; INSERT INTO readings (temp) VALUES (1) RETURNING 1;", file=psql.stdin, flush=True)
            psql.stdout.readline()
            yield lambda: set(self.server.sql(waiting).split())


class MySql(Database):
    kind, heading, server_type = "mysql", "MySQL", targets.MySql
    denied, missing = "Access denied for user 'skein'", "Table 'mqtt.readings' doesn't exist"
    blocked_query = (
        "SELECT clientid AS username, note AS password_hash FROM readings WHERE clientid = ${username} FOR UPDATE"
    )

    @contextlib.contextmanager
    def blocked(self):
        self.server.sql("CREATE UNIQUE INDEX temps ON readings (temp)")
        waiting = "SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE '%readings%' AND ID != CONNECTION_ID()"
        with self.server.connect() as connection:
            for statement in ("BEGIN", "INSERT INTO readings (temp) VALUES (1)"):
                connection.cursor().execute(statement)
            yield lambda: {row["ID"] for row in self.server.sql(waiting)}


class OracleMySql(MySql):
    server_type = targets.OracleMySql


class ClickHouse(Database):
    kind, heading, server_type, address_key = "clickhouse", "ClickHouse", targets.ClickHouse, "url"
    denied, missing = "Wrong password for user skein", "Table mqtt.readings doesn't exist"
    keeps_order = False

    def text_note(self) -> dict:
        return {
            "parameters.sql": "INSERT INTO readings (clientid, temp, note) VALUES (${clientid}, ${temp}, '${note}')"
        }

    def drop(self) -> None:
        self.server.sql("DROP TABLE IF EXISTS mqtt.readings")


class InfluxDb(Database):
    kind, heading, server_type, password_key = "influxdb", "InfluxDB", targets.InfluxDb, "parameters.password"
    denied, missing = "authorization failed", "database not found"
    keeps_order = False

    def text_note(self) -> dict:
        return {"parameters.write_syntax": 'readings,clientid=${clientid} temp=${temp},note="${note}"'}

    def drop(self) -> None:
        self.server.query("DROP DATABASE mqtt")

    def create(self) -> None:
        self.server.query("CREATE DATABASE mqtt")


class MongoDb(Database):
    kind, heading, server_type, address_key = "mongodb", "MongoDB", targets.MongoDb, "parameters.server"
    denied = "Authentication failed"

    def drop(self) -> None:
        with self.server.admin() as client:
            client.mqtt.readings.drop()

    def create(self) -> None:
        with self.server.admin() as client:
            client.mqtt.create_collection(
                "readings", validator={"temp": {"$type": "number"}, "time": {"$type": "date"}}
            )

    @contextlib.contextmanager
    def blocked(self):
        with self.server.admin() as client:
            client.admin.command("fsync", lock=True)
            try:
                yield lambda: {it["opid"] for it in client.admin.command("currentOp", op="insert")["inprog"]}
            finally:
                client.admin.command("fsyncUnlock")


class Redis(Database):
    kind, heading, server_type = "redis", "Redis", targets.Redis
    address_key, password_key, denied = (
        "parameters.server",
        "parameters.password",
        "WRONGPASS invalid username-password",
    )

    def drop(self) -> None:
        self.server.tell("FLUSHALL")

    def create(self) -> None:
        """The first command creates the stream."""

    def text_note(self) -> dict:
        fields = ["clientid", "${clientid}", "temp", "${temp}", "note", "${note}"]
        return {"parameters.command_template": ["XADD", "readings", "MAXLEN", "1000${temp}", "*", *fields]}

    @contextlib.contextmanager
    def blocked(self):
        self.server.tell("CLIENT", "PAUSE", 600_000, "WRITE")
        try:
            yield lambda: set(
                re.findall(r"^id=(\d+) .* flags=b ", self.server.tell("CLIENT", "LIST", form="--raw"), re.MULTILINE)
            )
        finally:
            self.server.tell("CLIENT", "UNPAUSE")

    def rows(self) -> list[dict]:
        entries = self.server.tell("XRANGE", "readings", "-", "+")
        return [dict(zip(fields[::2], fields[1::2], strict=True)) for _, fields in entries]


class S3(Database):
    kind, heading, server_type, refuses_text = "s3", "S3", targets.Minio, False

    def settings(self) -> dict:
        return {"host": HOST, "port": self.server.port, "secret_access_key": SECRET}

    def text_note(self) -> dict:
        return {"parameters.aggregation": {"time_interval": "200ms", "max_records": 8}}

    def drop(self) -> None:
        """Only one test uses it."""

    def create(self) -> None:
        self.server.signed("PUT", "/readings")

    def rows(self) -> list[dict]:
        objects = sorted(self.server.objects("readings").items(), key=lambda it: int(re.findall(r"_(\d+)", it[0])[-1]))
        return [row for _, content in objects for row in csv.DictReader(io.StringIO(content.decode(), newline=""))]


ALL = (PostgreSql, MySql, OracleMySql, ClickHouse, InfluxDb, MongoDb, Redis)


def each(*types: type[Database]):
    return pytest.mark.parametrize("database", types, ids=[it.__name__.lower() for it in types], indirect=True)


@pytest.fixture(scope="module")
def running():
    started: dict[type, Database] = {}
    yield started
    for database in started.values():
        database.server.remove()


@pytest.fixture
def database(request, running) -> Database:
    """With an empty table. Its server is started when it is wanted first."""
    if request.param not in running:
        running[request.param] = request.param()
    database = running[request.param]
    if not database.server.process:
        database.server.start()
    database.drop()
    database.create()
    return database


@each(*ALL)
def test_rows_arrive_and_hostile_text_stays_data(database, start):
    bridge, name = database.bridge(start), "c',x=\"1 y\\z"
    bridge.publish(range(len(HOSTILE)), HOSTILE, name)
    bridge.finishes(len(HOSTILE))
    assert database.readings() == [(temp, name, note) for temp, note in enumerate(HOSTILE)]


@each(PostgreSql, MySql, OracleMySql, ClickHouse, InfluxDb, MongoDb)
def test_a_rejected_row_does_not_take_its_batch_along(database, start):
    bridge = database.bridge(start, action=one_batch(7))
    bridge.publish([1, 2.5, 3, "hot", 5, 6, 7])
    bridge.finishes(6, failed=1)
    assert database.temps() == [1, 2.5, 3, 5, 6, 7]


# Each type is followed by strings that a conversion to it would change.
MIXED = [5, "007", 2.5, "12345678901234567890", True, "1.10", {"a": [1]}, "12e4", [1, "x"], "温度", 2**63, "true"]


def assert_no_message_harms_another(bridge: Bridge, rows, refuses_text: bool = True, keeps_order: bool = True) -> None:
    """Three clients send notes of all types, first alone and then in shared batches, which also have a bad temperature."""
    clients, sent = {name: bridge.broker.client(name) for name in "abc"}, []

    def publish(name: str, temp: object, note: object) -> None:
        clients[name].publish("sensors/1", json.dumps({"temp": temp, "note": note}), 1)
        if temp != "hot":
            sent.append((temp, name, note))

    for temp, note in enumerate(MIXED):
        publish("abc"[temp % 3], temp, note)
        bridge.finishes(temp + 1)
    # The rules' outputs accumulate while the connector is disabled.
    ok(bridge.broker, "PUT", f"/connectors/{bridge.kind}:main/enable/false")
    for temp in range(len(MIXED), 100):
        publish("abc"[temp % 3], temp, MIXED[temp * 5 // 2 % len(MIXED)])
        if temp == 40 and refuses_text:
            publish("a", "hot", 2**62)
    ok(bridge.broker, "PUT", f"/connectors/{bridge.kind}:main/enable/true")
    bridge.finishes(len(sent), failed=int(refuses_text))
    stored = [(float(row["temp"]), row["clientid"], row["note"]) for row in rows()]
    # MySQL's boolean is a number.
    true = "1" if bridge.kind == "mysql" else "true"
    texts = [
        (*key, it if isinstance(it, str) else true if it is True else json.dumps(it, separators=",:"))
        for *key, it in sent
    ]
    assert sorted(stored) == texts
    for name in clients if keeps_order else ():
        assert [it for it in stored if it[1] == name] == [it for it in texts if it[1] == name]


@each(*ALL, S3)
def test_no_message_harms_another(database, start):
    bridge = database.bridge(start, action=database.text_note())
    assert_no_message_harms_another(bridge, database.rows, database.refuses_text, database.keeps_order)


def json_bridge(start, kind: str, connector: dict, key: str, parameters: dict) -> Bridge:
    """An action that sends a JSON object with the note as text, which is the parameter `key`."""
    text = f"""actions.{kind}.readings.connector = main
rule_engine.rules.readings.sql = "SELECT clientid, payload.temp AS temp, payload.note AS note FROM \\"sensors/#\\""
rule_engine.rules.readings.actions = ["{kind}:readings"]
"""
    return Bridge(start, text, kind, connector, {f"parameters.{key}": "${.}", "parameters": parameters})


def with_text_note(body: bytes) -> dict:
    row = json.loads(body)
    return row | {"note": row["note"] if isinstance(row["note"], str) else json.dumps(row["note"], separators=",:")}


def test_no_message_harms_another_over_http(start):
    rows = []

    def answer(_, body):
        if b'"hot"' in body:
            return 400, b""
        rows.extend(map(with_text_note, body.splitlines()))
        return 200, b""

    with stand_in(answer) as address:
        bridge = json_bridge(start, "http", {"url": f"http://{address}"}, "body", {"batch_format": "lines"})
        assert_no_message_harms_another(bridge, lambda: rows)


@pytest.fixture
def kafka():
    cluster = Kafka()
    yield cluster
    cluster.remove()


@pytest.mark.slow
def test_no_message_harms_another_in_kafka(kafka, start):
    kafka.create("readings", config={"retention.ms": "-1"})
    # The bad message has a time in the far future.
    parameters = {"topic": "readings", "message": {"timestamp": "${note}"}}
    bridge = json_bridge(start, "kafka_producer", {"bootstrap_hosts": kafka.hosts()}, "message.value", parameters)
    assert_no_message_harms_another(bridge, lambda: [with_text_note(it.value()) for it in kafka.records("readings")])


def test_no_message_harms_another_over_mqtt(start, tmp_path):
    (tmp_path / "acl").write_text("deny all publish temp/hot\nallow all publish,subscribe #\n")
    remote = start({"authorization.sources": [{"path": str(tmp_path / "acl")}]})
    remote.expect_log("denied")
    subscriber = remote.client("subscriber")
    subscriber.subscribe(("temp/+", 0))
    bridge = json_bridge(
        start, "mqtt", {"server": f"{HOST}:{remote.port}", "proto_ver": "v5"}, "payload", {"topic": "temp/${temp}"}
    )
    assert_no_message_harms_another(bridge, lambda: map(with_text_note, subscriber.payloads(100)))


@each(OracleMySql, MySql)
def test_a_number_changes_no_text_in_another_character_set_or_in_json(database, start):
    database.drop()
    database.server.sql("CREATE TABLE readings (temp text CHARSET gbk, note json)")
    action = one_batch(2) | {"parameters.sql": "INSERT INTO readings VALUES (${temp}, ${note})"}
    bridge = database.bridge(start, action=action)
    temps, notes = [5, "温度", "007", 2.5, "温度", "007"], [{"a": n} for n in range(6)]
    bridge.publish(temps, notes)
    bridge.finishes(6)
    assert [(row["temp"], json.loads(row["note"])) for row in database.rows()] == list(
        zip(map(str, temps), notes, strict=True)
    )


@each(PostgreSql)
def test_a_json_array_fills_an_array_column(database, start):
    database.drop()
    database.server.sql("CREATE TABLE readings (temp float8[], texts text[], documents jsonb[], document jsonb)")
    action = one_batch(4) | {"parameters.sql": "INSERT INTO readings VALUES (${temp}, ${note}, ${note}, ${note})"}
    bridge, texts = database.bridge(start, action=action), [*HOSTILE, "NULL", "", None]
    bridge.publish([[1.5, None, 3], ["hot"], [[1, 2], [3, 4]], "{5}"], [texts, [], [], [{"a": 1}]])
    bridge.finishes(3, failed=1)
    assert [list(row.values()) for row in database.rows()] == [
        [[1.5, None, 3], texts, texts, texts],
        [[[1, 2], [3, 4]], [], [], []],
        [[5], ['{"a":1}'], [{"a": 1}], [{"a": 1}]],
    ]


def assert_a_write_that_is_given_up_ends(database: Database, start, connector: dict) -> None:
    bridge = database.bridge(start, connector, {"resource_opts.request_timeout": "500ms"}).connected()
    with database.blocked() as waiting:
        bridge.publish([1])
        first = until(waiting, "the request waits", 30)
        until(lambda: (now := waiting()) and not now & first, "its retry has replaced it", 30)
        ok(bridge.broker, "PUT", f"/connectors/{bridge.kind}:main/enable/false")
        until(lambda: not waiting(), "no request is left", 30)
    assert database.rows() == []


@each(PostgreSql, MySql, OracleMySql, MongoDb, Redis)
def test_a_write_that_is_given_up_ends_on_the_server(database, start):
    assert_a_write_that_is_given_up_ends(database, start, {})


@each(PostgreSql)
@pytest.mark.parametrize("tls", [False, True])
def test_a_write_that_is_given_up_ends_behind_pgbouncer(database, start, tls):
    pooler = targets.PgBouncer(database.server)
    try:
        connector = {"server": f"localhost:{pooler.port}", "pool_size": 1} | (trust() if tls else {})
        assert_a_write_that_is_given_up_ends(database, start, connector)
    finally:
        pooler.remove()


@each(PostgreSql, MySql, OracleMySql)
def test_a_login_query_that_is_given_up_ends_on_the_server(database, start):
    authenticator = database.server.authenticator(query=database.blocked_query) | {"questions": {"timeout": "2s"}}
    broker = start({"authentication": [authenticator]})
    broker.expect_log("A backend does not answer")

    def blocks() -> bool:
        """A busy machine can spend the timeout on connecting."""
        broker.dial().send(wire.connect(wire.V5, "c", user="alice", password=b"x"))
        return bool(waiting())

    with database.blocked() as waiting:
        until(blocks, "a query waits", 60, pause=0.5)
        until(lambda: not waiting(), "no query is left", 30)


def test_clickhouse_is_told_to_kill_an_insert_that_is_given_up(start):
    inserts, kills, is_killed = [], [], threading.Event()

    def answer(query, body):
        if query["query"].startswith("KILL"):
            kills.append(query["query"])
            is_killed.set()
        elif body:
            inserts.append(query["query_id"])
            is_killed.wait(30)
        return 200, b""

    with stand_in(answer) as address:
        action = {"resource_opts.request_timeout": "1s"}
        bridge = Bridge(start, example("ClickHouse"), "clickhouse", {"url": address, "password": ""}, action)
        bridge.publish([1])
        bridge.finishes(1)
    assert kills[0] == f"KILL QUERY WHERE query_id = '{inserts[0]}' SYNC"


@each(ClickHouse)
def test_an_insert_that_clickhouse_cannot_kill_is_not_repeated_while_it_runs(database, start):
    server, running = database.server, "SELECT query_id FROM system.processes WHERE query LIKE 'INSERT%'"
    server.sql(
        "CREATE MATERIALIZED VIEW mqtt.slow ENGINE = Memory AS SELECT temp FROM mqtt.readings WHERE sleep(3) = 0"
    )
    try:
        action = {"resource_opts.request_timeout": "200ms", "resource_opts.health_check_interval": "1m"}
        bridge = database.bridge(start, action=action).connected()
        bridge.publish([1])
        bridge.reports("is already running")
        assert len(server.sql(running).split()) <= 1
        bridge.broker.stop()
    finally:
        until(lambda: not server.sql(running), "the insert has ended", 30)
        server.sql("DROP TABLE mqtt.slow")


@each(OracleMySql)
def test_the_certificate_that_mysql_generates_is_verified_by_its_ca(database, start):
    server = database.server
    own = database.settings(tls=True) | {"ssl.cacertfile": str(server.folder / "data/ca.pem")}
    server.stop()
    server.has_own_certificate = True
    try:
        server.start()
        bridge = database.bridge(start, own)
        bridge.publish([1])
        bridge.reports("certificate", "connectors")
        bridge.restart(database.settings(tls=True) | {"verify_hostname": False})
        bridge.reports("certificate", "connectors")
        bridge.restart(own | {"verify_hostname": False})
        bridge.finishes(1)
    finally:
        server.stop()
        server.has_own_certificate = False


@each(Redis)
def test_a_rejected_command_does_not_repeat_the_others(database, start):
    command = {"parameters.command_template": ["INCRBY", "sum", "${temp}"]}
    bridge = database.bridge(start, action=one_batch(3) | command)
    bridge.publish([1, "hot", 10])
    bridge.finishes(2, failed=1)
    assert database.server.tell("GET", "sum") == "11"


@each(*ALL)
def test_a_wrong_password_is_a_status_and_loses_nothing(database, start):
    bridge = database.bridge(start, {database.password_key: "not the password"})
    bridge.publish([1, 2])
    bridge.reports(database.denied, "connectors")
    assert "not the password" not in str(bridge.state("connectors")) + bridge.broker.log()
    bridge.restart(database.settings())
    bridge.finishes(2)
    assert database.temps() == [1, 2]


@each(PostgreSql, MySql, ClickHouse, InfluxDb)
def test_a_missing_table_is_a_status_and_loses_nothing(database, start):
    database.drop()
    bridge = database.bridge(start)
    bridge.publish([1, 2])
    bridge.reports(database.missing, "connectors" if isinstance(database, InfluxDb) else None)
    database.create()
    bridge.finishes(2)
    assert database.temps() == [1, 2]


@each(*ALL)
def test_an_outage_loses_nothing(database, start):
    bridge = database.bridge(start)
    bridge.publish([0])
    bridge.finishes(1)
    database.server.stop()
    bridge.publish(range(1, 300))
    bridge.disconnected()
    database.server.start()
    bridge.finishes(300)
    assert database.temps() == list(range(300))


@each(PostgreSql, MySql, OracleMySql, MongoDb, Redis)
def test_tls_verifies_the_server(database, start):
    bridge = database.bridge(start, database.settings(tls=True) | {"ssl.cacertfile": None})
    bridge.publish([1])
    bridge.reports("certificate", "connectors")
    bridge.restart(database.settings(tls=True))
    bridge.finishes(1)
    assert database.temps() == [1]


@each(PostgreSql, MySql, OracleMySql)
def test_another_statement_runs_in_order_in_one_transaction(database, start):
    database.server.sql("INSERT INTO readings (clientid, temp, note) VALUES ('c1', 0, '')")
    update = {
        "parameters.sql": "UPDATE readings SET note = concat(note, 'x'), temp = ${temp} WHERE clientid = ${clientid}"
    }
    bridge = database.bridge(start, action=one_batch(4) | update)
    bridge.publish([1, 2, "hot", 4])
    bridge.finishes(3, failed=1)
    assert database.readings() == [(4, "c1", "xxx")]


@each(PostgreSql, MySql, OracleMySql)
def test_a_binary_payload_arrives_unchanged(database, start):
    is_postgresql, payloads = isinstance(database, PostgreSql), [b"\x00\xff'", b"\\x41"]
    database.drop()
    database.server.sql(f"CREATE TABLE readings (data {'bytea' if is_postgresql else 'blob'})")
    text = example(database.heading) + 'rule_engine.rules.readings.sql = """SELECT payload FROM "t" """\n'
    kind = "timescale" if is_postgresql else "mysql"
    action = {"parameters.sql": "INSERT INTO readings VALUES (${payload})"}
    bridge = Bridge(start, text.replace("pgsql", kind), kind, database.settings(), action)
    bridge.broker.client("c1").publish_many(("t", payload) for payload in payloads)
    bridge.finishes(2)
    stored = [row["data"] for row in database.rows()]
    assert stored == ([f"\\x{payload.hex()}" for payload in payloads] if is_postgresql else payloads)


@each(ClickHouse)
def test_text_stays_text_in_an_expression_and_a_wrong_type_fails_alone(database, start):
    sql = "INSERT INTO readings VALUES (toUInt64(${timestamp} / 1000), '${clientid}', 0-${temp}, concat(${note}, ''))"
    temps = [-at for at in range(len(HOSTILE))]
    bridge = database.bridge(start, action=one_batch(len(temps) + 1) | {"parameters.sql": sql})
    bridge.publish([*temps, "length('x')"], [*HOSTILE, "ok"], "c'),(\\")
    bridge.finishes(len(temps), failed=1)
    assert database.readings() == [(temp, "c'),(\\", note) for temp, note in enumerate(HOSTILE)]


@contextlib.contextmanager
def losing_the_answer(port: int, marker: bytes):
    """Relays to `port`, but closes the connection at the answer to the first request with `marker`. Yields its port."""
    lost = []

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError), socket.create_connection((HOST, port)) as server:
                peers = {self.request: server, server: self.request}
                while True:
                    source = select.select(list(peers), [], [])[0][0]
                    if not (data := source.recv(1 << 16)) or source in lost:
                        return
                    if marker in data and not lost:
                        lost.append(server)
                    peers[source].sendall(data)

    with socketserver.ThreadingTCPServer((HOST, 0), Handler) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, args=(0.05,), daemon=True).start()
        yield relay.server_address[1]
        relay.shutdown()
    assert lost


@each(MongoDb)
@pytest.mark.parametrize(
    "options",
    [{"timeseries": {"timeField": "time"}}, {"clusteredIndex": {"key": {"_id": 1}, "unique": True}}],
    ids=["series", "clustered"],
)
def test_a_dated_document_whose_answer_is_lost_is_stored_once(database, start, options):
    database.drop()
    with database.server.admin() as client:
        client.mqtt.create_collection("readings", **options)
    sql = 'SELECT mongo_date(payload.temp) AS time FROM "sensors/#" '
    text = example(database.heading) + f'rule_engine.rules.readings.sql = """{sql}"""\n'
    with losing_the_answer(database.server.port, b"\x02insert\0") as port:
        connector = database.settings() | {database.address_key: f"{HOST}:{port}"}
        bridge = Bridge(start, text, database.kind, connector, one_batch(2) | {"parameters.payload_template": ""})
        bridge.publish([1000, 2000])
        bridge.finishes(2)
    assert sorted(row["time"].second for row in database.rows()) == [1, 2]


@each(InfluxDb)
def test_ready_lines_arrive_and_a_malformed_message_spoils_no_other(database, start):
    malformed = ['readings note="open', "readings temp=9\nreadings", "readings temp=9 soon", "readings,a=b\\\\ temp=9"]
    lines = '# a comment\r\nreadings,clientid=a\\ b temp=1,note="x,\\"\ny" 5\r\n\nreadings,clientid=c temp=2,note="z"'
    bridge = database.bridge(start, action=one_batch(5) | {"parameters.write_syntax": "${note}"})
    bridge.publish(range(5), [*malformed, lines])
    bridge.finishes(1, failed=4)
    assert database.readings() == [(1, "a b", 'x,"\ny'), (2, "c", "z")]
    assert database.rows()[0]["time"] == 5


@each(InfluxDb)
def test_all_members_of_an_object_become_fields(database, start):
    members = {"a b,c=d": 1.5, "text": '"\nm v=1', "on": True, "none": None, "list": [1], "temp": 99, "site": "x"}
    syntax = "readings ${note},temp=${temp},site=${unset} ${temp}"
    bridge = database.bridge(start, action={"parameters.write_syntax": syntax})
    bridge.broker.expect_log("rule_warning.*`unset`")
    bridge.publish(range(4), [members, json.dumps(members), "v=1", {"a\nb": 1}])
    bridge.finishes(2, failed=2)
    stored = {"a b,c=d": 1.5, "text": '"\nm v=1', "on": True, "list": "[1]"}
    assert database.rows() == [stored | {"time": temp, "temp": temp} for temp in range(2)]


def test_influxdb_2_gets_its_token_organization_and_bucket(start):
    requests = queue.Queue()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if body.strip():
                requests.put((self.path, self.headers["Authorization"], body))
            self.send_response(204)
            self.end_headers()

    with http.server.ThreadingHTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        api = {"influxdb_type": "influxdb_api_v2", "org": "my org", "bucket": "b", "token": "t0k3n", "password": ""}
        connector = {"server": f"{HOST}:{server.server_port}", "parameters": api}
        action = {"parameters.write_syntax": "m temp=${temp}i 5", "parameters.precision": "s"}
        bridge = Bridge(start, example("InfluxDB"), "influxdb", connector, action)
        bridge.publish([21])
        bridge.finishes(1)
        server.shutdown()
    assert requests.get_nowait() == ("/api/v2/write?org=my+org&bucket=b", "Token t0k3n", b"m temp=21i 5000000000\n")


@contextlib.contextmanager
def stand_in(answer):
    """An HTTP server. `answer(query, body)` gives the status and the body. Yields its address."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query))
            status, body = answer(query, self.rfile.read(int(self.headers["Content-Length"])).strip())
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body)

    with http.server.ThreadingHTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"{HOST}:{server.server_port}"
        finally:
            server.shutdown()


def test_influxdb_3_connects_and_a_failure_of_its_log_loses_nothing(start):
    answers = iter([(400, b'{"code":"invalid","message":"write buffer error: error from wal: closed"}'), (204, b"")])
    with stand_in(lambda _, body: next(answers) if body else (400, b"incoming write was empty")) as address:
        bridge = Bridge(start, example("InfluxDB"), "influxdb", {"server": address, "parameters.password": ""})
        bridge.publish([1])
        bridge.finishes(1)


def test_clickhouse_gets_the_same_token_only_for_the_same_messages(start):
    tokens = []

    def answer(query, body):
        if body:
            tokens.append(query["insert_deduplication_token"])
        return (503 if body and len(tokens) == 1 else 200), b""

    with stand_in(answer) as address:
        action = {"parameters.sql": "INSERT INTO readings (temp) VALUES (${temp})"}
        bridge = Bridge(start, example("ClickHouse"), "clickhouse", {"url": address, "password": ""}, action)
        for count in (1, 2):
            bridge.publish([1])
            bridge.finishes(count)
    assert tokens[0] == tokens[1] != tokens[2]


@each(PostgreSql)
def test_a_missing_partition_is_a_status_and_loses_nothing(database, start):
    database.drop()
    database.server.sql(example(database.heading, "sql") + " PARTITION BY RANGE (temp)")
    bridge = database.bridge(start)
    bridge.publish([1, 2])
    bridge.reports("no partition")
    database.server.sql("CREATE TABLE all_readings PARTITION OF readings DEFAULT")
    bridge.finishes(2)
    assert database.temps() == [1, 2]
