"""Workers of a group are redeployed, hang or stay away: no job is lost without an alarm."""

import shlex
import signal
import subprocess
import sys

import pytest

import wire
from bridges import ok
from broker import until
from replicated import PERSISTENT, form, store_session
from streams import fill, numbers, subscriber
from test_api import run
from test_discards import await_discards
from test_guide_examples import GUIDE, block
from test_queues import wait_for_alarm

pytestmark = pytest.mark.skein
GROUP = "$share/workers/jobs/#"
GAP_ALARM = "group_messages_dropped:workers/jobs/#"
FIRST_WINDOW = 32
HANG_DEADLINE_S = 60


class Deployment:
    """Runs copies of the guide's worker, and publishes numbered jobs."""

    def __init__(self, broker, folder):
        self.broker, self.program, self.output = broker, folder / "worker.py", folder / "done"
        self.workers, self.published = [], 0
        code = block("backends.md", "python")
        assert code.count("1883") == 1
        self.program.write_text(code.replace("1883", str(broker.port)))

    def start_worker(self):
        with self.output.open("ab") as output:
            self.workers.append(subprocess.Popen([sys.executable, self.program], stdout=output))
        until(lambda: member_count(self.broker) == len(self.workers), "the worker subscribes", HANG_DEADLINE_S)
        return self.workers[-1]

    def publish(self):
        fill(self.broker, self.published, self.published + 100, prefix="jobs")
        self.published += 100

    def stop_worker(self, worker, number):
        """Signals a worker that has a full window and a backlog, and returns its exit code."""
        worker.send_signal(signal.SIGSTOP)
        self.publish()
        worker.send_signal(number)
        worker.send_signal(signal.SIGCONT)
        self.publish()
        return worker.wait(HANG_DEADLINE_S)

    def wait_until_done(self):
        jobs = set(numbers(self.published))
        until(lambda: jobs <= set(self.output.read_bytes().split()), "every job is done", HANG_DEADLINE_S)


@pytest.fixture
def deployment(broker, tmp_path):
    deployment = Deployment(broker, tmp_path)
    yield deployment
    for worker in deployment.workers:
        worker.kill()
        worker.wait()


def member_count(broker):
    return len(ok(broker, "GET", "/subscriptions")["data"])


def active_alarms(broker):
    return {it["name"]: it["message"] for it in ok(broker, "GET", "/alarms?activated=true")["data"]}


def receive(worker, count):
    """The next `count` different payloads."""
    payloads = set()
    while len(payloads) < count:
        payloads.add(worker.message(HANG_DEADLINE_S).payload)
    return payloads


@pytest.mark.config({"node.shards": 2})
def test_the_worker_of_the_guide_loses_no_job_in_deploys(broker, deployment):
    first = deployment.start_worker()
    deployment.publish()
    second = deployment.start_worker()
    assert deployment.stop_worker(first, signal.SIGTERM) == 0
    third = deployment.start_worker()
    deployment.stop_worker(second, signal.SIGKILL)
    deployment.wait_until_done()

    # The last worker stops before its successor starts.
    assert deployment.stop_worker(third, signal.SIGTERM) == 0
    deployment.start_worker()
    deployment.wait_until_done()

    broker.kill()
    broker.start()
    deployment.publish()
    deployment.wait_until_done()


def test_a_hung_worker_holds_only_its_first_window(broker):
    hung, healthy = subscriber(broker, GROUP, "hung"), subscriber(broker, GROUP, "healthy")
    done = set()
    # Each batch fits into the window of the healthy worker, so it always has room.
    for end in range(20, 420, 20):
        fill(broker, end - 20, end, prefix="jobs")
        done |= receive(healthy, end - min(end // 2, FIRST_WINDOW) - len(done))
    held = {hung.expect(wire.PUBLISH).payload for _ in range(FIRST_WINDOW)}
    hung.quiet()
    assert done | held == set(numbers(400))
    hung.reset()
    assert receive(healthy, FIRST_WINDOW) == held


@pytest.mark.parametrize("gap", ["deploy", "restart"])
def test_a_gap_raises_an_alarm_whose_command_closes_the_next_gap(broker, gap):
    worker = subscriber(broker, GROUP)
    known = broker.folder / "data/groups.json"
    until(lambda: known.exists() and "workers" in known.read_text(), "the group is known", HANG_DEADLINE_S)
    if gap == "restart":
        broker.stop()
        broker.start()
    else:
        worker.disconnect()
    until(lambda: member_count(broker) == 0, "the group has ended")
    assert GAP_ALARM not in active_alarms(broker)
    fill(broker, 5, prefix="jobs")
    until(lambda: active_alarms(broker).get(GAP_ALARM, "").startswith("5 "), "the alarm counts 5", HANG_DEADLINE_S)

    command = "skein" + active_alarms(broker)[GAP_ALARM].rpartition("skein")[2]
    assert f"\n{command}\n" in (GUIDE / "backends.md").read_text()
    run(broker, *shlex.split(command)[1:])
    fill(broker, 5, 10, prefix="jobs")
    assert receive(subscriber(broker, GROUP), 5) == set(numbers(5, 10))


def assert_a_queue_adopts_the_backlog(nodes):
    for number in range(3):
        store_session(nodes[number % len(nodes)], f"old-{number}", (GROUP, 1))
    fill(nodes[0], 300, prefix="jobs")
    run(nodes[0], "queues", "add", "workers", "jobs/#")

    def depth():
        return (ok(nodes[0], "GET", "/queue/workers")["stats"] or {}).get("messages", 0)

    until(lambda: depth() >= 300, "the queue has the backlog", HANG_DEADLINE_S)
    assert receive(subscriber(nodes[-1], GROUP), 300) == set(numbers(300))


@pytest.mark.config({"node.shards": 2})
def test_a_queue_adopts_the_backlog_of_its_group(broker):
    assert_a_queue_adopts_the_backlog([broker])


@pytest.mark.parametrize("session", [{}, PERSISTENT], ids=["clean", "persistent"])
def test_a_qos_2_delivery_that_ends_with_its_session_is_counted_and_raises_the_alarm(broker, session):
    worker = subscriber(broker, GROUP, "old", qos=2, **session)
    publisher = broker.client()
    publisher.publish("jobs/a", "begun", 2)
    assert worker.expect(wire.PUBLISH).qos == 2
    successor = subscriber(broker, GROUP, "new", qos=2)
    worker.disconnect(0, {"session_expiry": 0})
    await_discards(broker, group_qos2=(1, ["old"]))
    wait_for_alarm(broker, "messages_dropped")
    publisher.publish("jobs/a", "next", 2)
    assert successor.message().payload == b"next"


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_in_a_cluster_connack_waits_for_automatic_subscriptions_and_a_queue_adopts_a_backlog(start, tmp_path, idle):
    settings = {"auto_subscribe.topics": [{"topic": "commands/${clientid}", "qos": 1}]}
    nodes = form(start, tmp_path, idle, settings, shards=(1, 1, 1))
    backends = [node.client() for node in nodes]
    for number in range(30):
        session = PERSISTENT if number % 2 else {}
        device = nodes[number % 3].client(f"device-{number}", **session)
        assert backends[(number + 1) % 3].publish(f"commands/device-{number}", "go", 1).code == 0
        assert device.message().payload == b"go"
    assert_a_queue_adopts_the_backlog(nodes)
