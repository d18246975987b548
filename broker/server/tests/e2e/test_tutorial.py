"""Runs the commands of the tutorial in order, taken from the page, and compares their output with the page's."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections import deque
from contextlib import suppress
from pathlib import Path

import pytest

import transports
from backends import Http
from bridges import ok
from broker import HOST, binary, free_port, until
from databases import SECRET
from replicated import LONG_FAILOVER_TIMEOUT, SHARED_CPUS
from reservations import wait_for_cluster_slot
from targets import PostgreSql
from test_pages import blocks

pytestmark = [pytest.mark.skein, pytest.mark.management]
PAGE = "broker/docs/guide/tutorial.md"
TRANSLATIONS = {
    PAGE: "broker/docs/zh-CN/tutorial.md",
    "broker/docs/guide/getting-started.md": "broker/docs/zh-CN/getting-started.md",
    "README.md": "broker/docs/zh-CN/README.md",
}
# Other tests load the machine, which calls for these settings and can raise these alarms.
BUSY_MACHINE = {
    "SKEIN__" + key.upper().replace(".", "__"): value
    for key, value in (SHARED_CPUS | {"cluster.failover_timeout": LONG_FAILOVER_TIMEOUT}).items()
}
MACHINE_ALARMS = {"high_cpu_usage", "high_system_memory_usage", "shard_silent", "store_slow"}
# `mosquitto_pub` exits with the reason code of a refusal.
BAD_CREDENTIALS, NOT_AUTHORIZED, BANNED = 0x86, 0x87, 0x8A
NODES = (1, 2, 3)


def steps(page: str) -> list[tuple[str, str]]:
    """Each block of commands, with the output that the page shows below it."""
    text = (transports.ROOT / page).read_text()
    return re.findall(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", text, re.DOTALL | re.MULTILINE)


def normalised(output: str) -> list[str]:
    """The lines without times and padding."""
    output = re.sub(r"\d{4}-\d\d-\d\d[ T][\d:.+]+Z?", "TIME", output)
    return [" ".join(line.split()) for line in output.splitlines()]


class Terminal:
    """One Bash process, which keeps its variables and jobs, and the steps that are yet to be pasted into it."""

    def __init__(self, folder: Path, environment: dict[str, str], replacements: dict[str, str]):
        self.folder, self.replacements = folder, replacements
        self.steps = deque(steps(PAGE))
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.bash = subprocess.Popen(["bash"], cwd=folder, env=environment, start_new_session=True, **pipes)
        print("set -uo pipefail; trap 'failure=$?' ERR", file=self.bash.stdin)

    def take(self, words: str) -> tuple[str, str]:
        """The next step, which must contain `words`, with this test's addresses."""
        step = self.steps.popleft()
        assert words in step[0]
        pattern = re.compile("|".join(map(re.escape, self.replacements)))
        return tuple(pattern.sub(lambda found: self.replacements[found[0]], text) for text in step)

    def run(self, commands: str, codes=(0,)) -> str:
        """The output of `commands`. `codes` are the accepted exit codes of the last one that fails."""
        (self.folder / "step").write_text(commands)
        print("failure=0; source ./step >output 2>&1 </dev/null; echo $failure", file=self.bash.stdin, flush=True)
        code = self.bash.stdout.readline()
        output = (self.folder / "output").read_text()
        print(commands + output)
        assert code and int(code) in codes, f"exit code {code}{commands}{output}"
        return output

    def paste(self, words: str, codes=(0,)) -> str:
        """Runs the next step, which must print each line that the page shows."""
        commands, shown = self.take(words)
        output = self.run(commands, codes)
        assert set(normalised(shown)) - {"..."} <= set(normalised(output)), output
        return output

    def close(self):
        with self.bash, suppress(ProcessLookupError):
            os.killpg(self.bash.pid, signal.SIGKILL)


@pytest.fixture
def database():
    server = PostgreSql()
    yield server
    server.remove()


@pytest.fixture
def chat():
    server = Http(lambda _: 200)
    yield server
    server.stop()


@pytest.fixture
def terminal(idle, database, chat):
    programs = idle.folder / "bin"
    programs.mkdir()
    (programs / "skein").symlink_to(binary())
    environment = {key: value for key, value in os.environ.items() if not key.startswith("SKEIN__")}
    environment |= BUSY_MACHINE | {"PATH": f"{programs}:{database.programs}:{os.environ['PATH']}"}
    superuser = f"host={HOST} port={database.port} user=skein dbname=postgres password='{SECRET}'"
    ports = {1883: idle.port, 18083: idle.api_port, 8883: free_port(), 7946: free_port(), 5432: database.port}
    replacements = {str(usual): str(port) for usual, port in ports.items()} | {
        "0.0.0.0": HOST,
        "sudo -u postgres psql": f'psql "{superuser}"',
        "https://hooks.slack.com": chat.url(""),
    }
    terminal = Terminal(idle.folder, environment, replacements)
    yield terminal
    terminal.close()


def start_broker(terminal, broker):
    *configure, run = terminal.take("skein run")[0].splitlines(keepends=True)
    terminal.run("".join(configure))
    broker.command = lambda: [binary(), *run.split()[1:]]
    broker.environment = BUSY_MACHINE | {"SKEIN__NODE__SHARDS": "2"}
    broker.start()


def enrol_and_confine(terminal, broker):
    terminal.paste("devices enrol")
    terminal.paste("acl add")
    assert terminal.paste("mosquitto_pub") == ""
    assert len(ok(broker, "GET", "/devices?limit=1000")["data"]) == 500
    until(lambda: ok(broker, "GET", "/devices/sensor-1")["state"] == "offline", "the sensor has left")
    terminal.paste("devices list")
    terminal.run(f"mosquitto_pub -V 5 -p {broker.port} -t a -n", [NOT_AUTHORIZED])
    impostor = f'mosquitto_pub -V 5 -p {broker.port} -i sensor-3 -u sensor-1 -P "$password" -t a -n'
    terminal.run(impostor, [BAD_CREDENTIALS])

    terminal.paste("devices/sensor-2/telemetry")
    until(lambda: "devices/sensor-2/telemetry" in terminal.run("skein why sensor-1"), "the denial is recorded")
    terminal.paste("skein why")


def add_tls(terminal):
    terminal.paste("openssl req")
    terminal.paste("config reload")
    assert terminal.paste("mosquitto_pub") == ""
    assert "Not authorized" in terminal.run('mosquitto_pub "${sensor2[@]}" -t devices/sensor-1/telemetry -n')


def wait_for_readings(terminal, count):
    query = "psql $database -Atc 'SELECT count(time) FROM readings'"
    until(lambda: int(terminal.run(query)) >= count, f"the table has {count} readings", 60)


def store_telemetry(terminal):
    terminal.paste("CREATE TABLE")
    assert "warning" not in terminal.paste("rule-engine add").lower()
    assert terminal.paste("mosquitto_pub") == ""
    wait_for_readings(terminal, 2)
    terminal.paste("SELECT")


def send_command(terminal, broker):
    terminal.paste("mosquitto_sub")
    until(lambda: ok(broker, "GET", "/subscriptions?clientid=sensor-1")["data"], "the sensor has subscribed")
    terminal.paste("skein request")
    assert json.loads(terminal.run("wait $!; cat command.json")) == {"interval": 60}


def send_alarms(terminal, chat):
    terminal.paste("webhook test")
    assert [path for path, _, body in chat.asked if "test message" in body["text"]] == ["/services/YOUR/WEBHOOK"]


def back_up(terminal):
    terminal.paste("backup save")
    restored = terminal.run("skein data import --data-dir restored --from backup.skein")
    assert all(name in restored for name in ("users", "rules", "bans", "changes.json"))

    terminal.paste("config export")
    assert terminal.run("cat fleet.acl") == "allow all publish,subscribe devices/${username}/#\n"
    exported = terminal.run("cat fleet.conf")
    assert "INSERT INTO readings" in exported and "peer_cert_as_clientid" in exported
    assert terminal.run('printf %s "$PGPASSWORD"') not in exported and "YOUR/WEBHOOK" not in exported
    terminal.run("skein config export --secrets-file secrets; (set -a; . ./secrets; skein config check fleet.conf)")


def lose_the_disk(terminal, broker):
    """An empty broker stays closed, and the guide's procedure brings back all that the later steps need."""

    def wipe():
        assert broker.terminate() == 0
        shutil.rmtree(broker.folder / "data")

    wipe()
    broker.start()
    terminal.run(f"mosquitto_pub -V 5 -p {broker.port} -t a -n", [NOT_AUTHORIZED])
    terminal.run('mosquitto_pub "${sensor1[@]}" -t devices/sensor-1/telemetry -n', [BAD_CREDENTIALS])
    assert "denied" in terminal.run('mosquitto_sub "${sensor2[@]}" -t "#" -t "devices/sensor-2/#" -E')
    assert "Not authorized" in terminal.run('mosquitto_pub "${sensor2[@]}" -t devices/sensor-2/telemetry -n')

    wipe()
    (procedure,) = (it for it in blocks("broker/docs/guide/restore.md") if "systemctl stop" in it)
    procedure = re.sub(r"sudo systemctl .*|sudo (-u skein )?|-o skein -g skein", "", procedure)
    terminal.run(procedure.replace("/var/lib/skein", "data"))
    broker.start()
    assert len(ok(broker, "GET", "/devices?limit=1000")["data"]) == 500
    assert terminal.run('mosquitto_pub "${sensor1[@]}" -t devices/sensor-1/status -n') == ""
    terminal.run('mosquitto_pub "${sensor2[@]}" -t devices/sensor-2/telemetry -n', [BANNED])


def grow(terminal, broker):
    terminal.paste("cluster keygen")
    assert broker.terminate(signal.SIGINT) == 0
    broker.check_log()
    wait_for_cluster_slot()
    terminal.paste("skein run")
    status = "skein cluster status --config n1.conf"
    until(lambda: terminal.run(status).count("256 of 256 replicas") == len(NODES), "each node has a replica", 90)
    until(lambda: ", balanced" in terminal.run(status), "the cluster is balanced", 90)
    # The page counts rows, and an action can repeat one while its partition moves.
    assert terminal.paste("-h 127.0.0.3") == ""
    wait_for_readings(terminal, 3)
    terminal.paste("cluster status")
    # From here on, requests to `broker` reach `n1`.
    broker.settings["node.data_dir"] = "data1"


def check_node(terminal, broker, number):
    """The node enforces the ACL and the revocation, and has evaluated its alarms since."""
    publish = f"mosquitto_pub -h 127.0.0.{number} -t devices/sensor-2/telemetry -n"
    assert "Not authorized" in terminal.run(publish + ' "${sensor1[@]}"')
    terminal.run(publish + ' "${sensor2[@]}"', [BANNED])
    assert "revoked" in terminal.run(f"skein devices show sensor-2 --config n{number}.conf")

    # A node evaluates its alarms before it records a sample, which this request makes it do each second.
    samples, now_ms = f"/monitor?latest=60&node=n{number}", time.time() * 1000
    until(lambda: any(it["time_stamp"] > now_ms for it in ok(broker, "GET", samples)), "there is a new sample", 60)


def check_alarms(terminal, broker):
    def names(activated):
        alarms = ok(broker, "GET", f"/alarms?activated={activated}")
        assert not alarms.get("failed_nodes")
        return {alarm["name"].split("/")[0] for alarm in alarms["data"]} - MACHINE_ALARMS

    # On a busy machine, a node can start long before it has a majority.
    until(lambda: "node_not_ready" not in names("true"), "the alarms of a slow start have cleared", 90)
    terminal.paste("skein alarms", [0, 1])
    assert names("true") == set()
    assert names("false") <= {"node_not_ready"}


@pytest.mark.stable_cluster
def test_the_tutorial_leads_to_three_nodes_without_an_alarm(terminal, idle, chat):
    start_broker(terminal, idle)
    enrol_and_confine(terminal, idle)
    add_tls(terminal)
    store_telemetry(terminal)
    send_command(terminal, idle)
    send_alarms(terminal, chat)
    terminal.paste("devices revoke", [BANNED])
    back_up(terminal)
    lose_the_disk(terminal, idle)
    grow(terminal, idle)
    for number in NODES:
        check_node(terminal, idle, number)
    check_alarms(terminal, idle)
    terminal.paste("kill")
    terminal.run("wait")
    assert not terminal.steps


@pytest.mark.parametrize("page", TRANSLATIONS)
def test_a_translation_has_the_same_commands_and_output(page):
    assert len(steps(page)) == len(blocks(page)) > 0
    assert steps(TRANSLATIONS[page]) == steps(page)
