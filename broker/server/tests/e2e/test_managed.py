"""Users and bans that come and go while the broker runs."""

import hashlib
import json
import subprocess
import urllib.error
from pathlib import Path
from urllib.parse import quote

import pytest

import wire
from broker import binary, until
from test_api import api, run

pytestmark = [pytest.mark.skein, pytest.mark.access]
BAD_USER_NAME_OR_PASSWORD, BANNED, ADMINISTRATIVE_ACTION = 0x86, 0x8A, 0x98
USERS = "/authentication/password_based:built_in_database/users"


@pytest.fixture
def broker(start):
    return start({"authentication": [{"backend": "built_in_database"}]})


def import_with_warning(broker, kind, file, warning):
    ran = broker.cli(kind, "import", str(file), "--config", str(broker.config_file()))
    assert ran.returncode == 0 and warning in ran.stderr, ran
    return ran.stdout


def add(broker, name, password, *more):
    command = [binary(), "users", "add", name, *more, "--config", str(broker.config_file())]
    return subprocess.run(command, input=password, capture_output=True, text=True, cwd=broker.folder, timeout=20)


@pytest.mark.core
def test_users_come_and_go(broker):
    refused = {"code": BAD_USER_NAME_OR_PASSWORD, "user": "alice", "password": b"open sesame"}
    broker.dial().connect("c", **refused)
    assert add(broker, "alice", "open sesame\n").returncode == 0
    client = broker.client("c", user="alice", password=b"open sesame")
    again = add(broker, "alice", "x\n")
    assert again.returncode == 1, "she is there already"
    assert "`skein users import` replaces it" in again.stderr
    assert add(broker, "root", "toor", "--superuser", "--hash", "scram-sha256").returncode == 0
    assert run(broker, "users", "list") == "alice\nroot  (superuser)\n"
    assert api(broker, "PUT", f"{USERS}/alice", {"password": "new"})[0] == 200
    broker.dial().connect("d", **refused)
    client.quiet()
    run(broker, "users", "delete", "alice")
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=b"new")
    assert api(broker, "GET", f"{USERS}/alice")[0] == 404


def test_users_outlast_the_process(broker):
    assert add(broker, "alice", "open sesame").returncode == 0
    assert add(broker, "bob", "builder").returncode == 0
    run(broker, "users", "delete", "bob")
    broker.process.kill()
    broker.process.wait()
    broker.start()
    broker.client("c", user="alice", password=b"open sesame")
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=b"builder")


def test_users_of_an_earlier_build_are_there(idle):
    data = idle.folder / "data"
    data.mkdir()
    (data / "users").write_text("alice:$plain$open sesame\nbob:$plain$x\nbob:\n")
    idle.settings["authentication"] = [{"backend": "built_in_database"}]
    for _ in range(2):
        idle.start()
        idle.client("c", user="alice", password=b"open sesame")
        assert run(idle, "users", "list") == "alice\n" and (data / "users.imported").is_file()
        assert idle.log().count("Migrated a file from an earlier version") == 1
        idle.terminate()


@pytest.mark.variant
def test_many_users_are_taken_over_and_given_back(broker):
    digest = "cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504"
    table = broker.folder / "users.csv"
    rows = [f"u{number:05},{digest},NaCl,{'true' if number == 7 else 'false'}" for number in range(20_000)]
    table.write_text("\n".join(["user_id,password_hash,salt,is_superuser", *rows]) + "\n")
    assert run(broker, "users", "import", str(table), "--hash-function", "sha256", "--salt-position", "prefix") == "20000 users\n"
    broker.client("c", user="u19999", password=b"correct horse")
    lines = run(broker, "users", "export").splitlines()
    assert len(lines) == 20_000 and lines[7] == f"u00007:$sha256$prefix$NaCl${digest}:superuser"
    (broker.folder / "again").write_text("\n".join(lines))
    assert run(broker, "users", "import", str(broker.folder / "again")) == "20000 users\n"
    table.write_text(run(broker, "users", "export", "--csv"))
    assert run(broker, "users", "import", str(table)) == "20000 users\n"
    objects = [json.loads(line) for line in run(broker, "users", "export", "--json").splitlines()]
    (broker.folder / "users.json").write_text(json.dumps(objects, indent=1))
    assert run(broker, "users", "import", str(broker.folder / "users.json")) == "20000 users\n"
    assert run(broker, "users", "export").splitlines() == lines, "whatever the form"
    page = api(broker, "GET", f"{USERS}?limit=2&cursor=u00005")[1]
    assert [user["user_id"] for user in page["data"]] == ["u00006", "u00007"]
    assert page["meta"] == {"limit": 2, "hasnext": True, "cursor": "u00007", "count": 20_000}


NAMES = ["00:1a:2b:3c:4d:5e", "a/b c", "#a", '"a"', "a,b", ":", " a ", "50%", "[a", "gr\u00fcn"]


def test_any_name_can_be_a_user(broker, start):
    for name in NAMES:
        assert add(broker, name, "x").returncode == 0, name
        broker.client("c", user=name, password=b"x")
        assert api(broker, "GET", f"{USERS}/{quote(name, safe='')}") == (200, {"user_id": name, "is_superuser": False})
        assert api(broker, "PUT", f"{USERS}/{quote(name, safe='')}", {"is_superuser": True})[0] == 200
    assert sorted(run(broker, "users", "list").replace("  (superuser)", "").splitlines()) == sorted(NAMES)
    lines = run(broker, "users", "export")
    table = run(broker, "users", "export", "--csv")
    for name in NAMES:
        run(broker, "users", "delete", name)
    broker.dial().connect("c", code=BAD_USER_NAME_OR_PASSWORD, user=NAMES[0], password=b"x")
    for number, text in enumerate((lines, table)):
        file = broker.folder / f"users{number}"
        file.write_text(text)
        assert import_with_warning(broker, "users", file, "does not match `a`") == f"{len(NAMES)} users\n"
        assert run(broker, "users", "export") == lines
    other = start({"authentication": [{"file": str(broker.folder / "users0"), "user_id_type": "clientid"}]})
    for name in NAMES:
        other.client(name, password=b"x", user="u")


def test_passwords_of_a_table_are_hashed_as_they_are(broker):
    table = broker.folder / "users.csv"
    table.write_text('user_id,password,is_superuser\r\nalice," open ""sesame"" ",false\r\n bob ,b:u i,true\r\n')
    assert import_with_warning(broker, "users", table, "does not match `bob`") == "2 users\n"
    broker.client("c", user="alice", password=b' open "sesame" ')
    broker.client("d", user=" bob ", password=b"b:u i")
    broker.dial().connect("e", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=b'open "sesame"')
    assert run(broker, "users", "export").count("$argon2id$") == 2
    table.write_text("user_id,password\ncarol,x\ndave\n")
    ran = broker.cli("users", "import", str(table), "--config", str(broker.config_file()))
    assert (ran.returncode, ran.stderr) == (1, f"skein: {table}: line 3: there are 1 values for 2 columns\n")


def cpu_ticks(broker) -> int:
    return sum(map(int, Path(f"/proc/{broker.process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]))


@pytest.mark.variant
def test_nobody_waits_for_passwords_that_are_hashed(broker, timed):
    add(broker, "alice", "open sesame")
    table = broker.folder / "users.csv"
    table.write_text("user_id,password\n" + "".join(f"u{number},{number}\n" for number in range(250)))
    command = [binary(), "users", "import", str(table), "--config", str(broker.config_file())]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=broker.folder) as importing:
        # A batch of 100 users appears atomically, once all its passwords are hashed.
        until(lambda: api(broker, "GET", f"{USERS}/u99")[0] == 200, "the first batch is stored", 120)
        before = cpu_ticks(broker)
        until(lambda: cpu_ticks(broker) >= before + 10, "the second batch is being hashed", 60)
        broker.client("c", user="alice", password=b"open sesame").close()
        assert api(broker, "GET", f"{USERS}/alice")[0] == 200
        assert api(broker, "GET", f"{USERS}/u100")[0] == 404, "the login or the request waited for the batch"
        served = 0
        while timed and importing.poll() is None:
            broker.client("c", user="alice", password=b"open sesame").close()
            assert api(broker, "GET", f"{USERS}/alice")[0] == 200
            served += 1
        assert importing.stdout.read() == "250 users\n"
        # Who waited for all of them would be served once.
        if timed:
            assert served > 5
    broker.client("d", user="u249", password=b"249")
    many = [{"user_id": str(number), "password": "x"} for number in range(10_001)]
    assert api(broker, "POST", USERS.replace("/users", "/import_users"), many)[0] == 400


def test_hashes_of_other_brokers_have_their_salt_where_it_was(start):
    digest = hashlib.sha256(b"open sesameNaCl").hexdigest()
    broker = start({"authentication": [{"backend": "built_in_database", "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"}}]})
    record = {"user_id": "alice", "password_hash": digest, "salt": "NaCl", "is_superuser": False}
    assert api(broker, "POST", USERS.replace("/users", "/import_users"), [record])[0] == 200
    assert add(broker, "bob", "builder").returncode == 0
    assert run(broker, "users", "export").count("$sha256$suffix$") == 2, "new passwords are kept alike"
    for user, password in (("alice", b"open sesame"), ("bob", b"builder")):
        broker.client("c", user=user, password=password)


def test_the_first_users_are_there_at_the_first_start_and_then_belong_to_operators(idle):
    table = idle.folder / "first.csv"
    idle.settings["authentication"] = [{"backend": "built_in_database", "bootstrap_file": str(table)}]
    table.write_text("user_id,password\nalice,open sesame\nbob,x\n,y\n")
    ran = idle.cli("run", "--config", str(idle.config_file()))
    assert ran.returncode == 1 and f"`authentication[0].bootstrap_file`: {table}: line 4: `user_id` must be text" in ran.stderr, ran
    table.write_text("user_id,password\nalice,open sesame\nbob,x\n")
    idle.start()
    idle.client("c", user="alice", password=b"open sesame")
    assert api(idle, "PUT", f"{USERS}/alice", {"password": "new"})[0] == 200
    run(idle, "users", "delete", "bob")
    idle.terminate()
    idle.start()
    idle.client("c", user="alice", password=b"new")
    assert run(idle, "users", "list") == "alice\n"
    idle.terminate()
    table.unlink()
    idle.start()
    idle.client("c", user="alice", password=b"new")


def test_what_can_be_no_user_is_refused(broker):
    for user in ({"user_id": "a\tb", "password": "x"}, {"user_id": "", "password": "x"}, {"user_id": "a\nb", "password": "x"}, {"user_id": "a", "password": ""}):
        assert api(broker, "POST", USERS, user)[0] == 400, user
    records = [{"user_id": "good", "password_hash": "$plain$x"}, {"user_id": "bad", "password_hash": "x"}]
    assert api(broker, "POST", USERS.replace("/users", "/import_users"), records)[0] == 400
    assert api(broker, "GET", USERS)[1]["data"] == [], "all or none"


def test_users_that_nobody_would_ask_for_are_refused(start):
    ran = add(start(), "alice", "x")
    assert ran.returncode == 1 and "backend = built_in_database" in ran.stderr


def test_who_is_banned_is_gone_at_once(start):
    broker = start({"node.shards": 2})
    clients = {name: broker.client(name, user=f"of-{name}") for name in ("bot-1", "bot-2", "c")}
    run(broker, "bans", "add", "clients", "bot-.*", "--reason", "loud", "--until", "2099-01-01T00:00:00Z")
    for name in ("bot-1", "bot-2"):
        clients[name].expect_disconnect(ADMINISTRATIVE_ACTION)
        broker.dial().connect(name, code=BANNED)
    clients["c"].quiet()
    run(broker, "bans", "add", "user", "of-c")
    clients["c"].expect_disconnect(ADMINISTRATIVE_ACTION)
    assert run(broker, "bans", "list").splitlines()[1:] == ["clientid_re   2099-01-01T00:00:00Z  bot-.*  (loud)", "username      -                     of-c"]
    broker.terminate()
    broker.start()
    broker.dial().connect("bot-1", code=BANNED)
    run(broker, "bans", "delete", "clients", "bot-.*")
    broker.client("bot-1")
    ran = broker.cli("bans", "delete", "clients", "bot-.*", "--config", str(broker.config_file()))
    assert (ran.returncode, ran.stderr) == (1, "skein: there is no such ban\n")
    ban = {"as": "peerhost_net", "who": "127.0.0.0/8", "by": "ada"}
    assert api(broker, "POST", "/banned", ban)[0] == 200
    broker.dial().connect("d", code=BANNED)
    shown = next(ban for ban in api(broker, "GET", "/banned")[1]["data"] if ban["as"] == "peerhost_net")
    assert (shown["as"], shown["by"], shown["who"]) == ("peerhost_net", "ada", "127.0.0.0/8")
    for wrong in ({"as": "email", "who": "x"}, {"as": "peerhost", "who": "x"}, {"as": "clientid", "who": ""}, {"as": "clientid", "who": "x", "until": "soon"}):
        assert api(broker, "POST", "/banned", wrong)[0] == 400, wrong


def test_bans_come_from_a_table_all_or_none(start):
    broker = start()
    table = broker.folder / "bans.csv"
    head, rest = "as,who,reason,at,until,by\n", "username,eve,,,2001-01-01T00:00:00Z,\n"
    table.write_text(head + "clientid,c,no place\nperhaps")
    ran = broker.cli("bans", "import", str(table), "--config", str(broker.config_file()))
    assert (ran.returncode, ran.stderr) == (2, f"skein: {table}: line 2: there are 3 values for 6 columns\n")
    table.write_text(head + "clientid,c,,,,\npeerhost,here,,,,\n")
    ran = broker.cli("bans", "import", str(table), "--config", str(broker.config_file()))
    assert ran.returncode == 1 and "peerhost here: " in ran.stderr
    client = broker.client("c")
    table.write_text(head + 'clientid,c,"so, it is",2026-01-01T00:00:00Z,infinity,ada\n' + rest)
    assert import_with_warning(broker, "bans", table, "`eve` ended at 2001") == "1 added\n"
    client.expect_disconnect(ADMINISTRATIVE_ACTION)
    written = run(broker, "bans", "list", "--json")
    expected = {"as": "clientid", "who": "c", "at": "2026-01-01T00:00:00Z", "by": "ada", "reason": "so, it is"}
    assert json.loads(written) == expected
    run(broker, "bans", "delete", "client", "c")
    table.write_text(written)
    run(broker, "bans", "import", str(table))
    broker.dial().connect("c", code=BANNED)


def test_hashes_are_for_administrators_only(broker, start):
    keys = broker.folder / "keys"
    keys.write_text("vic:two:viewer\n")
    other = start({"authentication": [{"backend": "built_in_database"}], "api.key_file": str(keys)})
    assert api(other, "GET", USERS, key="vic:two")[0] == 200
    with pytest.raises(urllib.error.HTTPError) as refused:
        other.ask("GET", f"/api/v5{USERS}".replace("/users", "/export_users"), key="vic:two")
    assert refused.value.code == 403 and json.loads(refused.value.read())["code"] == "API_KEY_NOT_ALLOW"
