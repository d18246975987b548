"""Many devices log in at once, and guessing a password stays slow."""

import csv
import json
import subprocess

import pytest

import wire
from broker import Broker, binary, until
from test_api import api, run
from test_managed import USERS

pytestmark = [pytest.mark.skein, pytest.mark.access]
WRONG, DELAYED = 0x86, 0x9F
GENERATE = USERS.replace("/users", "/generate_users")
BUILT_IN = {"authentication": [{"backend": "built_in_database"}]}
# A back-off that has begun outlasts the test.
LONG_DELAY = {"authentication_settings.wrong_passwords.delay": "1m"}


def slow_hash(password: str) -> str:
    line = subprocess.check_output([binary(), "users", "hash", "name"], input=password, text=True)
    return line.strip().removeprefix("name:")


def hashes(broker: Broker) -> int:
    return int(broker.metrics()["skein_authentication_hashes_total"])


def at_once(broker: Broker, logins: list[tuple[str, str]]) -> list[int]:
    """Sends every CONNECT before it reads any CONNACK, and returns the reason codes."""
    clients = [broker.dial() for _ in logins]
    for number, (user, password) in enumerate(logins):
        clients[number].send(wire.connect(wire.V5, f"c{number}", user=user, password=password.encode()))
    codes = [client.expect(wire.CONNACK, 60).code for client in clients]
    for client in clients:
        client.close()
    return codes


def login(broker: Broker, user: str, password: str) -> int:
    return at_once(broker, [(user, password)])[0]


def add(broker: Broker, user: str, password: str) -> None:
    assert api(broker, "POST", USERS, {"user_id": user, "password": password})[0] == 200


@pytest.mark.parametrize("threads", ["auto", 16])
def test_a_fleet_shares_one_hash_and_outdated_devices_lock_nobody_out(start, threads):
    broker = start(BUILT_IN | LONG_DELAY | {"authentication_settings.threads": threads})
    add(broker, "fleet", "new")
    # The address is unknown in the first round, and has logged in by the second.
    for _ in range(2):
        assert at_once(broker, [("fleet", "old")] * 50) == [WRONG] * 50
        assert at_once(broker, [("fleet", "new")] * 300) == [0] * 300
    assert hashes(broker) == 2


def test_a_change_or_deletion_overrides_the_cache(start):
    broker = start(BUILT_IN)
    add(broker, "fleet", "old")
    both = [("fleet", "old"), ("fleet", "new")]
    assert at_once(broker, both) == [0, WRONG]
    assert api(broker, "PUT", f"{USERS}/fleet", {"password": "new"})[0] == 200
    assert at_once(broker, both) == [WRONG, 0]
    run(broker, "users", "delete", "fleet")
    assert at_once(broker, both) == [WRONG, WRONG]


def test_neither_threads_nor_the_cache_allow_more_guesses(start):
    settings = {"authentication_settings.threads": 8, "authentication_settings.wrong_passwords.free": 2}
    broker = start(BUILT_IN | LONG_DELAY | settings | {"node.shards": 1})
    add(broker, "fleet", "right")
    assert login(broker, "fleet", "right") == 0
    codes = at_once(broker, [("fleet", str(number)) for number in range(100)] + [("fleet", "right")])
    assert sorted(codes) == [WRONG] * 3 + [DELAYED] * 98
    assert hashes(broker) == 1 + 3


@pytest.mark.variant
def test_an_old_guess_counts_again_after_a_password_change(start):
    broker = start(BUILT_IN | LONG_DELAY | {"authentication_settings.wrong_passwords.free": 1})
    add(broker, "fleet", "first")
    assert [login(broker, "fleet", "guess") for _ in range(3)] == [WRONG] * 3
    assert api(broker, "PUT", f"{USERS}/fleet", {"password": "second"})[0] == 200
    assert [login(broker, "fleet", "guess") for _ in range(2)] == [WRONG, DELAYED]


def test_a_refusal_takes_the_same_work_whether_or_not_the_user_exists(start):
    broker = start(BUILT_IN)
    add(broker, "person", "right")
    run(broker, "users", "generate", "--count", "1")
    for count, user in enumerate(["person", "device-1", "unknown", "other"], 1):
        for _ in range(2):
            assert (login(broker, user, "guess"), hashes(broker)) == (WRONG, count), user


@pytest.mark.variant
def test_a_chain_computes_one_decoy_and_only_for_a_refusal(idle):
    (idle.folder / "people").write_text(f"person:{slow_hash('right')}\n")
    (idle.folder / "old").write_text("weak:$plain$right\n")
    idle.settings["authentication"] = [{"file": "people"}, {"backend": "built_in_database"}, {"file": "old"}]
    idle.start()
    add(idle, "later", "right")
    _, (device, secret) = csv.reader(run(idle, "users", "generate", "--count", "1").splitlines())
    assert (at_once(idle, [(device, secret), ("weak", "right")]), hashes(idle)) == ([0, 0], 0)
    for count, user in enumerate(["person", "later", device, "weak", "unknown"], 1):
        assert (login(idle, user, "guess"), hashes(idle)) == (WRONG, count), user


@pytest.mark.variant
def test_guesses_are_counted_before_they_wait_for_the_decoy(idle):
    (idle.folder / "old").write_text("weak:$plain$right\n")
    idle.settings |= LONG_DELAY | {
        "authentication": [{"backend": "built_in_database"}, {"file": "old"}],
        "authentication_settings.threads": 1,
        "authentication_settings.wrong_passwords.free": 2,
        "node.shards": 1,
    }
    idle.start()
    codes = at_once(idle, [("weak", str(number)) for number in range(100)] + [("weak", "right")])
    assert sorted(codes) == [WRONG] * 3 + [DELAYED] * 98


@pytest.mark.core
def test_generated_secrets_need_no_slow_hash_and_are_shown_once(start):
    broker = start(BUILT_IN)
    header, *rows = csv.reader(run(broker, "users", "generate", "--count", "1001", "--prefix", "m").splitlines())
    secrets = dict(rows)
    assert header == ["user_id", "password"]
    assert list(secrets) == [f"m{number}" for number in range(1, 1002)]
    assert len(set(secrets.values())) == 1001
    assert {len(bytes.fromhex(secret)) for secret in secrets.values()} == {16}
    assert at_once(broker, list(secrets.items())[::10]) == [0] * 101
    assert hashes(broker) == 0
    assert login(broker, "m1", secrets["m2"]) == WRONG
    until(lambda: "m1001" in broker.get("/api/v5/audit"), "the names are audited")
    add(broker, "person", "chosen")
    exported = run(broker, "users", "export")
    assert (exported.count(":$sha256$prefix$"), exported.count(":$argon2id$")) == (1001, 1)
    recorded = exported + broker.log() + broker.get("/api/v5/audit") + broker.get("/api/v5/audit?kind=denial")
    assert not [name for name, secret in secrets.items() if secret in recorded]


def test_generating_is_atomic_and_replaces_users_only_on_request(start, tmp_path):
    broker = start(BUILT_IN)
    add(broker, "00:1a", "chosen")
    for names, status, cause in [
        ([], 400, "1 to 10000"),
        (list(map(str, range(10_001))), 400, "1 to 10000"),
        (["a", "b\n"], 400, "user_ids[1]"),
        (["a", "a"], 400, "twice"),
        (["a", "00:1a"], 409, "`00:1a` already exists"),
    ]:
        code, problem = api(broker, "POST", GENERATE, {"user_ids": names})
        assert (code, cause in problem["message"]) == (status, True), problem
    file = tmp_path / "names"
    for text, cause in [
        ("a\n\na\n", "line 3: duplicate"),
        ("\n", "no names"),
        ("serial,site\r\nc1,Plant 7\r\n", "several columns"),
        ('"00:1a"\r\n', "already exists"),
    ]:
        file.write_text(text)
        ran = broker.cli("users", "generate", "--names", str(file), "--config", str(broker.config_file()))
        assert (ran.returncode, ran.stdout, cause in ran.stderr) == (1, "", True), ran
    assert (run(broker, "users", "list"), login(broker, "00:1a", "chosen")) == ("00:1a\n", 0)
    user = json.loads(run(broker, "users", "generate", "--names", str(file), "--replace", "--json"))
    assert at_once(broker, [("00:1a", "chosen"), ("00:1a", user["password"])]) == [WRONG, 0]


def test_a_scram_database_stores_generated_secrets_as_verifiers(start):
    broker = start({"authentication": [{"backend": "built_in_database", "mechanism": "scram"}]})
    run(broker, "users", "generate", "--count", "1")
    assert run(broker, "users", "export").startswith("device-1:SCRAM-SHA-256$")
