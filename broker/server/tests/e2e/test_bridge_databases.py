"""Actions that write to databases, with the guide's examples and real servers."""

import contextlib
import http.server
import json
import queue
import threading
import urllib.parse

import pytest

import targets
from broker import HOST
from databases import SECRET
from targets import HOSTILE, Bridge, example, one_batch, trust

pytestmark = pytest.mark.skein


class Database:
    """One type of action and its server. Its table is `readings`."""

    address_key, password_key, database = "server", "password", "mqtt"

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

    def readings(self) -> list[tuple]:
        return sorted((float(row["temp"]), row["clientid"], row["note"]) for row in self.rows())

    def temps(self) -> list[float]:
        return [reading[0] for reading in self.readings()]


class PostgreSql(Database):
    kind, heading, server_type = "pgsql", "PostgreSQL and TimescaleDB", targets.PostgreSql
    denied, missing = 'password authentication failed for user "skein"', 'relation "readings" does not exist'

    def settings(self, tls: bool = False) -> dict:
        return super().settings(tls) | {"database": "postgres"}


class MySql(Database):
    kind, heading, server_type = "mysql", "MySQL", targets.MySql
    denied, missing = "Access denied for user 'skein'", "Table 'mqtt.readings' doesn't exist"


class ClickHouse(Database):
    kind, heading, server_type, address_key = "clickhouse", "ClickHouse", targets.ClickHouse, "url"
    denied, missing = "Wrong password for user skein", "Table mqtt.readings doesn't exist"

    def drop(self) -> None:
        self.server.sql("DROP TABLE IF EXISTS mqtt.readings")


class InfluxDb(Database):
    kind, heading, server_type, password_key = "influxdb", "InfluxDB", targets.InfluxDb, "parameters.password"
    denied, missing = "authorization failed", "database not found"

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

    def rows(self) -> list[dict]:
        entries = self.server.tell("XRANGE", "readings", "-", "+")
        return [dict(zip(fields[::2], fields[1::2], strict=True)) for _, fields in entries]


ALL = (PostgreSql, MySql, ClickHouse, InfluxDb, MongoDb, Redis)


def each(*types: type[Database]):
    return pytest.mark.parametrize("database", types, ids=[it.kind for it in types], indirect=True)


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


@each(PostgreSql, MySql, ClickHouse, InfluxDb, MongoDb)
def test_a_rejected_row_does_not_take_its_batch_along(database, start):
    bridge = database.bridge(start, action=one_batch(7))
    bridge.publish([1, 2.5, 3, "hot", 5, 6, 7])
    bridge.finishes(6, failed=1)
    assert database.temps() == [1, 2.5, 3, 5, 6, 7]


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


@each(PostgreSql, MySql, MongoDb, Redis)
def test_tls_verifies_the_server(database, start):
    bridge = database.bridge(start, database.settings(tls=True) | {"ssl.cacertfile": None})
    bridge.publish([1])
    bridge.reports("certificate", "connectors")
    bridge.restart(database.settings(tls=True))
    bridge.finishes(1)
    assert database.temps() == [1]


@each(PostgreSql, MySql)
def test_another_statement_runs_in_order_in_one_transaction(database, start):
    database.server.sql("INSERT INTO readings (clientid, temp, note) VALUES ('c1', 0, '')")
    update = {
        "parameters.sql": "UPDATE readings SET note = concat(note, 'x'), temp = ${temp} WHERE clientid = ${clientid}"
    }
    bridge = database.bridge(start, action=one_batch(4) | update)
    bridge.publish([1, 2, "hot", 4])
    bridge.finishes(3, failed=1)
    assert database.readings() == [(4, "c1", "xxx")]


@each(PostgreSql, MySql)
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
