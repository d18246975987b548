"""Runs one of the tests' servers for `perf costs`, until its input ends.

Usage: serve.py KIND

The first line of output is `null` if the server is not installed, and otherwise an object with some of these keys:
`server` (its port), `secret` (the password of its user `skein`), `authenticator` and `source` (settings that make the
broker ask it), and `package` (the file of a plugin). Each line of input is answered with the number of records in the
server's table, stream, topic or bucket `readings`.
"""

import functools
import json
import os
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

import pytest

import backends
import databases
import targets
import unpacked
from broker import HOST

# Its values for the first line, and the function that counts its records.
type Served = tuple[dict[str, object], Callable[[], int]]

TABLE = "CREATE TABLE readings (clientid text, temp double precision, seq bigint)"


def running[T](kind: Callable[[], T], stack: ExitStack) -> tuple[T, dict[str, object]]:
    server = kind()
    stack.callback(server.remove)
    values = {"server": server.port, "secret": databases.SECRET}
    if isinstance(server, tuple(databases.KINDS.values())):
        values |= {"authenticator": json.dumps(server.authenticator()), "source": json.dumps(server.source())}
    return server, values


def users(kind: type[databases.Server], stack: ExitStack) -> Served:
    return running(kind, stack)[1], int


def postgresql(stack: ExitStack) -> Served:
    server, values = running(targets.PostgreSql, stack)
    server.sql(TABLE)
    return values, lambda: int(server.sql("SELECT count(*) FROM readings"))


def mysql(stack: ExitStack) -> Served:
    server, values = running(targets.MySql, stack)
    server.sql(TABLE)
    return values, lambda: server.sql("SELECT count(*) AS n FROM readings")[0]["n"]


def redis(stack: ExitStack) -> Served:
    server, values = running(targets.Redis, stack)
    return values, lambda: server.tell("XLEN", "readings")


def mongodb(stack: ExitStack) -> Served:
    server, values = running(targets.MongoDb, stack)
    client = stack.enter_context(server.admin())
    return values, lambda: client.mqtt.readings.count_documents({})


def influxdb(stack: ExitStack) -> Served:
    server, values = running(targets.InfluxDb, stack)
    return values, lambda: sum(
        it["values"][0][1] for it in server.query("SELECT count(temp) FROM readings").get("series", [])
    )


def clickhouse(stack: ExitStack) -> Served:
    server, values = running(targets.ClickHouse, stack)
    server.sql("CREATE TABLE mqtt.readings (clientid String, temp Float64, seq UInt64) ENGINE = MergeTree ORDER BY seq")
    return values, lambda: int(server.sql("SELECT count() FROM mqtt.readings"))


def minio(stack: ExitStack) -> Served:
    server, values = running(targets.Minio, stack)
    server.signed("PUT", "/readings")

    @functools.cache
    def records(key: str) -> int:
        return len(server.signed("GET", f"/readings/{quote(key)}").splitlines()) if key.startswith("aggregated") else 1

    def count() -> int:
        listing = ElementTree.fromstring(server.signed("GET", "/readings"))
        return sum(records(key.text) for key in listing.findall("{*}Contents/{*}Key"))

    return values, count


def kafka(stack: ExitStack) -> Served:
    from kafka import Kafka

    server, values = running(Kafka, stack)
    server.create("readings")
    consumer, partitions = stack.enter_context(server.consumer("readings", "perf"))
    return values, lambda: sum(consumer.get_watermark_offsets(it, 30)[1] for it in partitions)


def http(stack: ExitStack) -> Served:
    """Allows every request but those with another password than alice's."""
    right = databases.PASSWORDS["alice"]
    server = backends.Http(lambda fields: {"result": "allow" if fields.get("password", right) == right else "deny"})
    stack.callback(server.stop)
    return {"server": server.server.server_port}, lambda: len(server.asked)


def exhook(stack: ExitStack) -> Served:
    """Accepts alice's password, and appends `!` to each message."""
    import grpc

    proto, services = grpc.protos_and_services("exhook.proto")

    class Provider(services.HookProviderServicer):
        def OnProviderLoaded(self, _request: object, _context: object) -> object:
            return proto.Hooks(hooks=[{"name": "client.authenticate"}, {"name": "message.publish"}])

        def OnClientAuthenticate(self, request: object, _context: object) -> object:
            is_right = request.clientinfo.password in ("", databases.PASSWORDS["alice"])
            return proto.Valued(type="STOP_AND_RETURN", bool_result=is_right)

        def OnMessagePublish(self, request: object, _context: object) -> object:
            request.message.payload += b"!"
            return proto.Valued(type="CONTINUE", message=request.message)

    server = grpc.server(ThreadPoolExecutor(4))
    services.add_HookProviderServicer_to_server(Provider(), server)
    port = server.add_insecure_port(f"{HOST}:0")
    server.start()
    stack.callback(server.stop, 0)
    return {"server": port}, int


def plugin(stack: ExitStack) -> Served:
    import plugins

    path = Path(stack.enter_context(tempfile.TemporaryDirectory()), "guest-1.0.0.tar.gz")
    path.write_bytes(plugins.package(hooks={"publish": ["hooked/#"], "authenticate": True}, functions=["echo"]))
    return {"package": path}, int


KINDS = {
    it.__name__: it
    for it in (postgresql, mysql, redis, mongodb, influxdb, clickhouse, minio, kafka, http, exhook, plugin)
}
KINDS |= {f"{name}-users": functools.partial(users, kind) for name, kind in databases.KINDS.items()}


def main(kind: str) -> None:
    os.environ["PATH"] += f":{unpacked.FOLDER}/bin"
    with ExitStack() as stack:
        try:
            values, count = KINDS[kind](stack)
        except pytest.skip.Exception:
            print("null")
            return
        print(json.dumps({name: str(value) for name, value in values.items()}), flush=True)
        for _ in sys.stdin:
            print(count(), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
