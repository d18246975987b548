"""The servers that data bridges write to, and a broker with an example of the guide.

Each server has the user `skein`, and keeps its data when it is killed.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
from xml.etree import ElementTree

import pymysql
import pytest
import requests

import databases
import transports
from broker import HOST, free_port, until
from databases import SECRET, Server


def http(method: str, port: int, path: str, **more) -> requests.Response:
    with requests.Session() as session:
        session.trust_env = False
        return session.request(method, f"http://{HOST}:{port}{path}", timeout=30, **more)


def answers(port: int, path: str) -> bool:
    try:
        return http("GET", port, path).ok
    except requests.ConnectionError:
        return False


class PostgreSql(databases.PostgreSql):
    def psql(self) -> list:
        login = f"host={HOST} port={self.port} user=skein dbname=postgres password='{SECRET}' sslmode=disable"
        return [self.programs / "psql", "--no-psqlrc", "-qAt", login]

    def sql(self, statement: str) -> str:
        command = [*self.psql(), "--command", statement]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def rows(self, table: str) -> list[dict]:
        return json.loads(self.sql(f"SELECT coalesce(json_agg(t), '[]') FROM {table} t"))


class PgBouncer(Server):
    """A connection pooler in transaction mode."""

    kind = "pgbouncer"

    def __init__(self, upstream: PostgreSql) -> None:
        self.upstream = upstream
        super().__init__()

    def prepare(self) -> None:
        lines = ["[databases]", f"postgres = host={HOST} port={self.upstream.port}", "[pgbouncer]"]
        lines += [f"listen_addr = {HOST}", f"listen_port = {self.port}", "unix_socket_dir =", "pool_mode = transaction"]
        lines += ["auth_type = scram-sha-256", "auth_file = users", "client_tls_sslmode = allow"]
        lines += ["client_tls_cert_file = server.pem", "client_tls_key_file = server.key"]
        self.write("pgbouncer.ini", "\n".join([*lines, ""]))
        self.write("users", f'"skein" "{SECRET}"\n')

    def command(self) -> list[str]:
        return ["pgbouncer", "pgbouncer.ini"]


class MySql(databases.MySql):
    def prepare(self) -> None:
        super().prepare()
        self.write("setup.sql", (self.folder / "setup.sql").read_text() + "GRANT ALL ON mqtt.* TO skein@'%';\n")

    def connect(self) -> pymysql.Connection:
        login = {"user": "skein", "password": SECRET, "database": "mqtt", "ssl": {"check_hostname": False}}
        return pymysql.connect(host=HOST, port=self.port, autocommit=True, **login)

    def sql(self, statement: str) -> list[dict]:
        with self.connect() as connection:
            cursor = connection.cursor(pymysql.cursors.DictCursor)
            cursor.execute(statement)
            return list(cursor.fetchall())

    def rows(self, table: str) -> list[dict]:
        return self.sql(f"SELECT * FROM {table}")


class OracleMySql(MySql, databases.OracleMySql):
    pass


class Redis(Server):
    kind = "redis"

    def prepare(self) -> None:
        lines = [f"bind {HOST}", f"port {self.port}", f"tls-port {self.tls_port}", "tls-auth-clients no"]
        lines += ["tls-cert-file server.pem", "tls-key-file server.key", "tls-ca-cert-file ca.pem"]
        lines += ['save ""', "appendonly yes", "appendfsync no", f'user skein on ">{SECRET}" ~* &* +@all']
        self.write("redis.conf", "\n".join([*lines, ""]))

    def command(self) -> list[str]:
        return ["redis-server", str(self.folder / "redis.conf")]

    def is_ready(self) -> bool:
        return super().is_ready() and "loading:0" in self.tell("INFO", "persistence", form="--raw")

    def tell(self, *words: object, form: str = "--json"):
        command = ["redis-cli", "-2", form, "-h", HOST, "-p", str(self.port), *map(str, words)]
        said = subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout
        return json.loads(said) if form == "--json" else said


class MongoDb(databases.MongoDb):
    def fill(self, members: int = 1) -> None:
        with self.client(w=members, journal=True) as client:
            client.admin.command("createUser", "admin", pwd=SECRET, roles=["root"])
            client.admin.command("createUser", "skein", pwd=SECRET, roles=[{"role": "readWrite", "db": "mqtt"}])
            # A journalled write flushes those before it.
            client.mqtt.ready.insert_one({})

    def admin(self):
        return self.client(username="admin", password=SECRET, journal=True)

    def rows(self, collection: str) -> list[dict]:
        with self.admin() as client:
            return list(client.mqtt[collection].find({}, {"_id": 0}))


class InfluxDb(Server):
    kind = "influxdb"

    def __init__(self) -> None:
        super().__init__()
        self.query(f"CREATE USER skein WITH PASSWORD '{SECRET}' WITH ALL PRIVILEGES")
        self.query("CREATE DATABASE mqtt")

    def prepare(self) -> None:
        lines = ["reporting-disabled = true", "reporting-enabled = false", f'bind-address = "{HOST}:{free_port()}"']
        lines += ["[meta]", 'dir = "meta"', "[data]", 'dir = "data"', 'wal-dir = "wal"']
        lines += ["[monitor]", "store-enabled = false"]
        lines += ["[http]", f'bind-address = "{HOST}:{self.port}"', "auth-enabled = true"]
        self.write("influxdb.conf", "\n".join([*lines, ""]))

    def command(self) -> list[str]:
        return ["influxd", "run", "-config", "influxdb.conf"]

    def query(self, text: str) -> dict:
        form = {"db": "mqtt", "epoch": "ms", "q": text}
        answer = http("POST", self.port, "/query", data=form, auth=("skein", SECRET))
        assert answer.ok, answer.text
        (result,) = answer.json()["results"]
        assert "error" not in result, result
        return result

    def rows(self, measurement: str) -> list[dict]:
        series = self.query(f"SELECT * FROM {measurement}").get("series", [])
        return [dict(zip(each["columns"], row, strict=True)) for each in series for row in each["values"]]


class ClickHouse(Server):
    kind = "clickhouse"

    def __init__(self) -> None:
        super().__init__()
        self.sql("CREATE DATABASE mqtt")

    def prepare(self) -> None:
        settings = {"listen_host": HOST, "http_port": self.port, "path": f"{self.folder}/data/", "timezone": "UTC"}
        settings |= {"mark_cache_size": 1 << 26, "users_config": "users.xml", "logger": "<console>1</console>"}
        self.write("config.xml", f"<yandex>{''.join(f'<{k}>{v}</{k}>' for k, v in settings.items())}</yandex>")
        user = f"<password>{SECRET}</password><networks><ip>{HOST}</ip></networks>"
        user += "<profile>default</profile><quota>default</quota>"
        rest = "<profiles><default/></profiles><quotas><default/></quotas>"
        self.write("users.xml", f"<yandex><users><skein>{user}</skein></users>{rest}</yandex>")

    def command(self) -> list[str]:
        return ["clickhouse-server", f"--config-file={self.folder}/config.xml"]

    def sql(self, statement: str) -> str:
        answer = http("POST", self.port, "/", data=statement.encode(), auth=("skein", SECRET))
        assert answer.ok, answer.text
        return answer.content.decode()

    def rows(self, table: str) -> list[dict]:
        lines = self.sql(f"SELECT * FROM mqtt.{table} FORMAT JSONEachRow").split("\n")
        return [json.loads(line) for line in lines if line]


class Minio(Server):
    kind = "minio"

    def __init__(self) -> None:
        self.program = shutil.which("minio", path=f"{os.environ['PATH']}:{os.environ.get('TOOLS', '')}/minio/bin")
        if not self.program:
            pytest.skip("there is no minio, and was no micromamba to install it with")
        super().__init__()

    def prepare(self) -> None:
        # It may be installed where only this user can look.
        self.identity = {}
        self.environment |= {"MINIO_ROOT_USER": "skein", "MINIO_ROOT_PASSWORD": SECRET}
        self.environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}

    def command(self) -> list[str]:
        return [self.program, "server", "--quiet", "--address", f"{HOST}:{self.port}", "data"]

    def is_ready(self) -> bool:
        return super().is_ready() and answers(self.port, "/minio/health/cluster")

    def signed(self, method: str, path: str, *headers: str) -> bytes:
        """The body of the response to a request that curl signs."""
        command = ["curl", "--silent", "--fail-with-body", "--noproxy", "*", "--request", method]
        command += ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"skein:{SECRET}"]
        command += ["--header", f"x-amz-content-sha256: {hashlib.sha256().hexdigest()}"]
        command += [word for header in headers for word in ("--header", header)]
        command.append(f"http://{HOST}:{self.port}{path}")
        ran = subprocess.run(command, capture_output=True, timeout=30, check=False)
        assert ran.returncode == 0, ran.stdout
        return ran.stdout

    def objects(self, bucket: str) -> dict[str, bytes]:
        listing = ElementTree.fromstring(self.signed("GET", f"/{bucket}"))
        keys = [key.text for key in listing.findall("{*}Contents/{*}Key")]
        return {key: self.signed("GET", f"/{bucket}/{requests.utils.quote(key)}") for key in keys}


# Syntax of SQL, JSON, CSV, URLs, RESP, line protocol and templates. All of it must arrive as it is.
HOSTILE = [
    "'); DROP TABLE readings; --",
    '\\\'), (0, "x", 1, "y") #',
    '", "temp": 99, "x": "',
    '"}\n{"clientid": "evil',
    '\\"\nreadings,clientid=evil temp=99\\',
    "a\r\nFLUSHALL\r\n",
    '{"$gt": ""}',
    "$1 ? ${clientid} %00 ünï 🌡",
]


def example(heading: str, language: str = "hocon") -> str:
    """The code block in that section of the guide, or nothing."""
    page = (transports.ROOT / "broker/docs/guide/bridge-targets.md").read_text()
    section = page.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return "".join(re.findall(f"^```{language}\n(.*?)^```$", section, re.DOTALL | re.MULTILINE))


class Bridge:
    """A broker with the guide's example, whose connector is `main`, and with settings that override it."""

    def __init__(self, start, text: str, kind: str, connector: dict, unit: dict | None = None) -> None:
        self.text, self.kind, self.unit_settings = text, kind, unit or {}
        self.section, self.name = ("actions", "readings") if f"actions.{kind}." in text else ("sources", "commands")
        self.broker = start(text=self.configuration(connector))
        self.broker.expect_log("bridge_|action_failed")

    def configuration(self, connector: dict) -> str:
        text, often = self.text, {"resource_opts.health_check_interval": "250ms"}
        unit = f"{self.section}.{self.kind}.{self.name}"
        for path, settings in ((f"connectors.{self.kind}.main", connector), (unit, self.unit_settings)):
            text += "".join(f"{path}.{key} = {json.dumps(value)}\n" for key, value in (often | settings).items())
        return text

    def restart(self, connector: dict) -> None:
        """Kills the broker, and starts it with these settings."""
        self.broker.kill()
        self.broker.text = self.configuration(connector)
        self.broker.start()

    def state(self, section: str | None = None, more: str = "") -> dict:
        name = "main" if section == "connectors" else self.name
        return json.loads(self.broker.get(f"/api/v5/{section or self.section}/{self.kind}:{name}{more}"))

    def connected(self) -> Bridge:
        until(lambda: self.state()["status"] == "connected", "it is connected", 30, pause=0.05)
        return self

    def reports(self, text: str, section: str | None = None) -> None:
        seen = {}

        def has_reason() -> bool:
            seen["last"] = self.state(section)
            return text in (seen["last"].get("status_reason") or "")

        until(has_reason, (text, seen), 30, pause=0.05)
        assert seen["last"]["status"] != "connected"

    def disconnected(self) -> None:
        until(lambda: self.state("connectors")["status"] != "connected", "it notices the outage", 30, pause=0.05)

    def finishes(self, success: int, failed: int = 0) -> None:
        def counts() -> tuple[int, int]:
            metrics = self.state(more="/metrics")["metrics"]
            return metrics["success"], metrics["failed"]

        until(lambda: sum(counts()) >= success + failed, "the action has finished", 40, pause=0.05)
        assert counts() == (success, failed)

    def publish(self, temps, notes=None, client_id: str = "c1") -> None:
        readings = [{"temp": temp, "note": notes[at] if notes else "ok"} for at, temp in enumerate(temps)]
        with self.broker.client(client_id) as client:
            client.publish_many(("sensors/1", json.dumps(reading).encode()) for reading in readings)


def one_batch(size: int) -> dict:
    """Settings of an action that waits for `size` messages."""
    return {"resource_opts.batch_size": size, "resource_opts.batch_time": "1m"}


def trust(prefix: str = "ssl") -> dict:
    return {f"{prefix}.enable": True, f"{prefix}.cacertfile": str(transports.certificates() / "ca.pem")}
