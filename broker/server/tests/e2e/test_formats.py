"""Payload formats in rules, against independent encoders: Protobuf, Avro, JSON Schema, Sparkplug B and jq."""

import io
import json
import os
import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import fastavro
import pytest
from google.protobuf import descriptor_pb2, message_factory

import transports
from bridges import await_metrics
from broker import until
from machine import UNSHARE_MOUNTS, require_mount_namespaces
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.integration]

PROTO = 'syntax = "proto3"; message Reading { string name = 1; sint32 t = 2; repeated double list = 3; }'
AVRO = {
    "type": "record",
    "name": "Reading",
    "fields": [
        {"name": "name", "type": ["null", "string"]},
        {"name": "t", "type": "long"},
        {"name": "list", "type": {"type": "array", "items": "double"}},
    ],
}
READING = {"name": "böiler", "t": -41, "list": [0.5, 2.0]}


def protobuf_classes(**messages):
    """Classes for messages whose fields are (name, number, type); a name that ends in `*` is repeated."""
    file = descriptor_pb2.FileDescriptorProto(name="test.proto")
    for message, fields in messages.items():
        declared = file.message_type.add(name=message).field
        for name, number, kind in fields:
            label = "LABEL_REPEATED" if name.endswith("*") else "LABEL_OPTIONAL"
            kind = {"type_name": kind} if kind in messages else {"type": f"TYPE_{kind.upper()}"}
            declared.add(name=name.rstrip("*"), number=number, label=label, **kind)
    return message_factory.GetMessages([file])


CLASSES = protobuf_classes(
    Reading=[("name", 1, "string"), ("t", 2, "sint32"), ("list*", 3, "double")],
    Metric=[("name", 1, "string"), ("alias", 2, "uint64"), ("float_value", 12, "float")],
    Payload=[("metrics*", 2, "Metric")],
)


def avro_bytes(value):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, AVRO, value)
    return out.getvalue()


def sparkplug(*metrics):
    return CLASSES["Payload"](metrics=metrics).SerializeToString()


def rule(sql, payload="${v}"):
    return {"sql": sql, "actions": [{"function": "republish", "args": {"topic": "out", "qos": 1, "payload": payload}}]}


def create(broker, path, body):
    status, answer = api(broker, "POST", path, body)
    assert status == 200, answer


def watcher(broker):
    client = broker.client()
    client.subscribe(("out", 1))
    return client


def guide_blocks(language):
    page = (transports.ROOT / "broker/docs/guide/schemas.md").read_text()
    return re.findall(rf"^```{language}\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)


def children(broker):
    lists = Path(f"/proc/{broker.process.pid}/task").glob("*/children")
    try:
        return [int(pid) for path in lists for pid in path.read_text().split()]
    except FileNotFoundError, ProcessLookupError:
        # A thread has ended meanwhile, and another one has its children.
        assert broker.process.poll() is None
        return children(broker)


def state(pid):
    """The states of the threads of a process, or nothing if it has ended."""
    try:
        return {path.read_text().rsplit(") ", 1)[1][0] for path in Path(f"/proc/{pid}/task").glob("*/stat")} - {"Z"}
    except OSError:
        return set()


def running(broker):
    return {pid for pid in set(children(broker)) if "R" in state(pid)}


def dead_letters(broker, name):
    return api(broker, "GET", f"/rules/{name}/metrics")[1]["metrics"]["dead_letters"]


def dry_run(broker, program, timeout=""):
    sql = f"SELECT jq('{program}', payload{timeout}) AS v FROM 't'"
    context = {"event_type": "message_publish", "topic": "t", "payload": "1"}
    return json.dumps(api(broker, "POST", "/rule_test", {"sql": sql, "context": context})[1])


@pytest.mark.core
def test_protobuf_and_avro_are_translated_into_each_other(broker):
    create(broker, "/schema_registry", {"name": "p", "type": "protobuf", "source": PROTO})
    create(broker, "/schema_registry", {"name": "a", "type": "avro", "source": json.dumps(AVRO)})
    to_avro = "SELECT schema_encode('a', schema_decode('p', payload, 'Reading')) AS v FROM 'p'"
    to_protobuf = "SELECT schema_encode('p', schema_decode('a', payload), 'Reading') AS v FROM 'a'"
    create(broker, "/rules", {"id": "p"} | rule(to_avro))
    create(broker, "/rules", {"id": "a"} | rule(to_protobuf))
    out, device, reading = watcher(broker), broker.client(), CLASSES["Reading"](**READING)
    device.publish("p", b"\x0a\x7f", 1)
    device.publish("p", reading.SerializeToString(), 1)
    assert fastavro.schemaless_reader(io.BytesIO(out.message().payload), AVRO) == READING
    device.publish("a", avro_bytes(READING), 1)
    assert CLASSES["Reading"].FromString(out.message().payload) == reading
    await_metrics(broker, "/rules/p", {"passed": 1, "failed.exception": 1})


def test_a_schema_changes_for_the_next_message_and_outlasts_a_crash(broker):
    broker.expect_log("config_refused")

    def schema(maximum):
        return {"type": "json", "source": json.dumps({"maximum": maximum}), "description": "Temperature"}

    def accepted():
        out = watcher(broker)
        broker.client().publish("in", "50", 1)
        return json.loads(out.message().payload)

    create(broker, "/schema_registry", {"name": "t"} | schema(40))
    create(broker, "/rules", {"id": "check"} | rule("SELECT schema_check('t', payload) AS v FROM 'in'"))
    assert not accepted()
    assert api(broker, "PUT", "/schema_registry/t", schema(60)) == (200, {"name": "t"} | schema(60))
    assert accepted()
    broker.kill()
    broker.start()
    assert api(broker, "GET", "/schema_registry") == (200, [{"name": "t"} | schema(60)])
    assert accepted()

    status, error = api(broker, "DELETE", "/schema_registry/t")
    assert status == 400 and "rules.check`" in error["message"]
    assert api(broker, "DELETE", "/rules/check") == (200, None)
    assert api(broker, "DELETE", "/schema_registry/t") == (200, None)
    for method, body in [("GET", None), ("PUT", schema(1)), ("DELETE", None)]:
        assert api(broker, method, "/schema_registry/t", body)[0] == 404


def test_a_bad_schema_is_refused_with_the_cause(broker):
    broker.expect_log("config_refused")
    good = {"name": "s", "type": "protobuf", "source": PROTO, "description": ""}
    create(broker, "/schema_registry", good)
    status, error = api(broker, "POST", "/schema_registry", good)
    assert (status, error["code"]) == (400, "ALREADY_EXISTS")
    for method, path, change, cause in [
        ("POST", "", {"name": "a.b"}, "letters, digits"),
        ("POST", "", {"name": "n", "type": "xml"}, "xml"),
        ("POST", "", {"name": "n", "type": "avro"}, "not JSON"),
        ("PUT", "/s", {"source": "message {}"}, "source:1:9"),
    ]:
        status, error = api(broker, method, "/schema_registry" + path, good | change)
        assert status == 400 and cause in error["message"], error
    assert api(broker, "GET", "/schema_registry/s") == (200, good)


def test_other_changes_do_not_wait_for_a_schema_that_takes_too_long(broker):
    slow = {"name": "s", "type": "json", "source": json.dumps({"pattern": r"\d" * 20_000})}
    with ThreadPoolExecutor(1) as pool:
        posted = pool.submit(api, broker, "POST", "/schema_registry", slow)
        (worker,) = until(lambda: children(broker), "the schema is being compiled")
        until(lambda: "schema" in Path(f"/proc/{worker}/comm").read_text(), "the process has started")
        os.kill(worker, signal.SIGSTOP)
        try:
            create(broker, "/rules", {"id": "r"} | rule("SELECT 1 AS v FROM 't'"))
            assert not posted.done()
        finally:
            # After SIGKILL the broker would try again. This is how the limit on CPU time ends it.
            os.kill(worker, signal.SIGXCPU)
            os.kill(worker, signal.SIGCONT)
        assert posted.result()[0] == 400
    assert (api(broker, "GET", "/schema_registry"), children(broker)) == ((200, []), [])


def test_a_schema_that_would_overflow_the_stack_is_refused_by_the_api_and_the_check(broker, idle):
    source = "import 'google/protobuf/descriptor.proto'; message R { optional R a = 1; }"
    source += "extend google.protobuf.FileOptions { optional R r = 5000; } option (r) = {"
    source += "a{" * 80_000 + "}" * 80_000 + "};"
    status, error = api(broker, "POST", "/schema_registry", {"name": "s", "type": "protobuf", "source": source})
    assert (status, "nested too deeply" in error["message"]) == (400, True), error
    idle.text = f'schema_registry.schemas.s {{ type = protobuf, source = "{source}" }}'
    checked = idle.cli("config", "check", str(idle.config_file()))
    assert (checked.returncode, "nested too deeply" in checked.stdout + checked.stderr) == (1, True)


def test_many_small_schemas_fit_into_the_registry(broker):
    for number in range(150):
        source = json.dumps({"pattern": "^[a-z]+$", "maxLength": number})
        create(broker, "/schema_registry", {"name": f"s{number}", "type": "json", "source": source})


def test_a_bad_schema_in_the_file_is_reported_by_the_check(idle):
    idle.text = 'schema_registry.schemas.s { type = avro, source = "{" }'
    checked = idle.cli("config", "check", str(idle.config_file()))
    assert checked.returncode == 1
    assert re.search(r"schema_registry\.schemas\.s.*not JSON", checked.stdout + checked.stderr)


def test_the_configuration_in_the_guide_works_as_pasted(start):
    broker = start(text=guide_blocks("hocon")[0])
    out = broker.client()
    out.subscribe(("json", 1))
    command = guide_blocks("sh")[0].splitlines()[-1]
    subprocess.run(f"{command} -p {broker.port}", shell=True, check=True, timeout=20)
    assert out.message().payload.decode() == guide_blocks("json")[0].strip()


@pytest.mark.core_case("True")
@pytest.mark.config({"node.shards": 2})
@pytest.mark.parametrize("uses_jq", [False, True])
def test_sparkplug_aliases_are_resolved_without_a_rule_for_births(broker, uses_jq):
    sql = guide_blocks("sql")[0]
    if uses_jq:
        sql = sql.replace("data.metrics", "jq('.metrics[]', data)")
    create(broker, "/rules", {"id": "s"} | rule(sql, "${name}=${value}"))
    out, nodes = watcher(broker), [broker.client(f"node-{n}") for n in range(6)]
    for n, node in enumerate(nodes):
        node.publish(f"spBv1.0/g/NBIRTH/{n}", sparkplug({"name": f"load-{n}", "alias": 1}), 1)
        node.publish(f"spBv1.0/g/DBIRTH/{n}/d", sparkplug({"name": f"speed-{n}", "alias": 2}), 1)
    for n, node in enumerate(nodes):
        node.publish(f"spBv1.0/g/NDATA/{n}", sparkplug({"alias": 1, "float_value": 0.5}), 1)
        node.publish(f"spBv1.0/g/DDATA/{n}/d", sparkplug({"alias": 2, "float_value": 1.5}), 1)
        assert out.payloads(2) == [f"load-{n}=0.5".encode(), f"speed-{n}=1.5".encode()]


@pytest.mark.core
def test_jq_reshapes_a_payload_and_a_bad_program_is_refused(broker):
    broker.expect_log("config_refused")
    create(broker, "/rules", {"id": "mean"} | rule(guide_blocks("sql")[1], "${summary}"))
    out = watcher(broker)
    broker.client().publish("batch/1", '[{"t": 1}, {"t": 2}]', 1)
    assert out.message().payload == b'{"mean":1.5}'
    status, error = api(broker, "POST", "/rules", {"id": "bad"} | rule("SELECT jq('nothing', 1) AS v FROM 't'"))
    assert status == 400 and "line 1, column 8: jq: undefined filter `nothing`" in error["message"]


@pytest.mark.config({"rule_engine.jq_function_default_timeout": "200ms"})
def test_a_jq_program_without_an_end_fails_alone(broker):
    assert "time limit of 200 ms" in dry_run(broker, "last(repeat(1))")
    assert "the process ended" in dry_run(broker, '"x" * 400000000 | length', ", 60000")
    assert "the process ended" in dry_run(broker, "def f: 1 + f; f", ", 60000")
    assert dry_run(broker, '"x" * 20000000 | utf8bytelength', ", 60000") == '{"v": [20000000]}'

    create(broker, "/rules", {"id": "jq"} | rule("SELECT jq(payload, 1, 3000) AS v FROM 'in'"))
    out, device = watcher(broker), broker.client()
    device.publish("in", "last(repeat(1))", 1)
    device.publish("in", "env", 1)
    assert out.message().payload == b"[{}]"
    for pid in children(broker):
        os.kill(pid, signal.SIGKILL)
        until(lambda pid=pid: not state(pid), "the process ends")
    device.publish("in", ". + 1", 1)
    assert out.message().payload == b"[2]"


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_a_running_jq_program_ends_with_the_broker(broker, number):
    create(broker, "/rules", {"id": "jq"} | rule("SELECT jq('last(repeat(1))', 1, 60000) AS v FROM 'in'"))
    broker.client().publish("in", "", 1)
    busy = until(lambda: [pid for pid in children(broker) if "R" in state(pid)], "the program runs")
    broker.terminate(number)
    until(lambda: not any(state(pid) for pid in busy), "the process ends")
    broker.start()


def start_endless_program(broker):
    """Returns the worker, once it has used more CPU time than its start takes."""
    create(broker, "/rules", {"id": "jq"} | rule("SELECT jq('last(repeat(1))', 1, 60000) AS v FROM 'in'"))
    (worker,) = set(children(broker))
    idle = cpu_ticks(worker)
    broker.client().publish("in", "", 1)
    until(lambda: cpu_ticks(worker) > idle + 5, "the program runs")
    return worker


def cpu_ticks(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].split()[11])


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_stop_of_all_processes_keeps_the_input_of_a_jq_program(broker, number):
    worker = start_endless_program(broker)
    os.kill(worker, number)
    signalled = cpu_ticks(worker)
    until(lambda: cpu_ticks(worker) > signalled + 5, "the program goes on")
    assert broker.terminate(number) == 0
    until(lambda: not state(worker), "the process ends")
    broker.start()
    until(lambda: running(broker), "the program runs again")
    assert dead_letters(broker, "jq") == 0


def test_a_jq_call_is_repeated_if_its_process_is_killed(broker):
    worker = start_endless_program(broker)
    os.kill(worker, signal.SIGKILL)
    until(lambda: running(broker) - {worker}, "the program runs again")
    assert dead_letters(broker, "jq") == 0


@pytest.mark.variant
def test_a_schema_is_compiled_again_if_its_process_is_killed(broker):
    slow = {"name": "slow", "type": "json", "source": json.dumps({"pattern": r"\d" * 20_000})}
    with ThreadPoolExecutor() as pool:
        added = pool.submit(broker.ask, "POST", "/api/v5/schema_registry", slow, timeout=100)
        (worker,) = until(lambda: running(broker), "the schema is compiled")
        os.kill(worker, signal.SIGKILL)
        assert "more than 3 s of CPU time" in added.exception().read().decode()


def test_a_jq_process_that_has_grown_does_not_stay(broker):
    assert dry_run(broker, ". + 1") == '{"v": [2]}'
    assert children(broker)
    assert dry_run(broker, '"x" * 50000000 | utf8bytelength', ", 60000") == '{"v": [50000000]}'
    for pid in children(broker):
        assert int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) <= 32 << 10


def start_in_cgroup(idle, tmp_path, mebibytes):
    """A file stands in for the cgroup, in a private mount namespace."""
    require_mount_namespaces()
    if "0::" not in Path("/proc/self/cgroup").read_text():
        pytest.skip("needs cgroup v2")
    limit = tmp_path / "cgroup" / "memory.max"
    limit.parent.mkdir()
    limit.write_text(f"{mebibytes << 20}\n")
    enter = [*UNSHARE_MOUNTS, "sh", "-ec", 'mount --bind "$0" /sys/fs/cgroup; exec "$@"', str(limit.parent)]
    command = idle.command()
    idle.command = lambda: [*enter, *command]
    idle.start()


def test_a_slow_jq_program_does_not_hold_up_a_change_while_memory_is_short(idle, tmp_path):
    start_in_cgroup(idle, tmp_path, 300)
    start_endless_program(idle)
    create(idle, "/rules", {"id": "other"} | rule("SELECT jq('. + 1', payload) AS v FROM 'other'"))
    create(idle, "/schema_registry", {"name": "p", "type": "protobuf", "source": PROTO})
    assert dead_letters(idle, "jq") == 0
    idle.kill()


@pytest.mark.parametrize("mebibytes", [150, 300])
def test_jq_processes_share_what_the_cgroup_has_left(idle, tmp_path, mebibytes):
    start_in_cgroup(idle, tmp_path, mebibytes)
    assert dry_run(idle, '"x" * 50000000 | utf8bytelength', ", 60000") == '{"v": [50000000]}'

    names = ["a", "b", "c"]
    for name in names:
        create(idle, "/rules", {"id": name} | rule("SELECT jq(payload, 1, 500) AS v FROM 'in'"))
    out, device = watcher(idle), idle.client()
    device.publish("in", "last(repeat(1))", 1)
    device.publish("in", ". + 1", 1)

    def have_timed_out():
        assert len(running(idle)) <= 1
        return all(dead_letters(idle, name) for name in names)

    until(have_timed_out, "each rule has had its turn", 60)
    assert [out.message().payload for _ in names] == [b"[2]"] * len(names)
    idle.stop()


def test_a_schema_of_several_files_is_added_by_the_command_and_survives_a_restart(broker):
    def schemas(*arguments):
        return broker.cli("schemas", *arguments, "--config", str(broker.config_file()))

    (broker.folder / "api/common").mkdir(parents=True)
    (broker.folder / "api/common/signal.proto").write_text(
        'syntax = "proto3"; package c; message S { sint32 rssi = 1; }'
    )
    (broker.folder / "api/up.proto").write_text(
        'syntax = "proto3"; import "common/signal.proto"; message Up { c.S s = 1; }'
    )
    assert "'common/signal.proto' not found" in schemas("add", "up", "api/up.proto").stderr
    assert schemas("add", "up", "api/up.proto", "api/common/signal.proto").returncode == 0
    create(broker, "/rules", {"id": "r"} | rule("SELECT schema_decode('up', payload, 'Up') AS v FROM \"in\""))
    broker.stop()
    client = watcher(broker.start())
    client.publish("in", b"\x0a\x02\x08\x77")
    assert json.loads(client.message().payload) == {"s": {"rssi": -60}}
    assert schemas("list").stdout.split()[-3:] == ["up", "protobuf", "2"]
