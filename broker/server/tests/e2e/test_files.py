"""Files as people save them: encodings, tables, imports, and `skein config check`."""

import hashlib
import subprocess
import time
from datetime import datetime

import pytest

from bridges import ok
from broker import HOST, binary, free_port
from test_accounts import add_user, request
from test_api import api, run
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.management]
BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED, BANNED = 0x86, 0x87, 0x8A
BUILT_IN = {
    "authentication": [{"backend": "built_in_database"}],
    "authorization.sources": [{"type": "built_in_database"}],
}
SAVED = {
    "bom": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "utf-16": lambda text: text.encode("utf-16"),
}


def imported(broker, kind, content, *more):
    file = broker.folder / "import.csv"
    file.write_bytes(content.encode() if isinstance(content, str) else content)
    return broker.cli(kind, "import", "import.csv", *more, "--config", str(broker.config_file()))


def check(idle):
    return idle.cli("config", "check", str(idle.config_file()))


@pytest.mark.parametrize("saved", SAVED)
def test_configured_files_load_however_they_are_saved(idle, saved):
    files = {
        "users": "alice:$plain$pw \nmallory:$plain$pw\n",
        "acl": "allow user alice subscribe a/# # her own\n",
        "bans": "# since May\nuser mallory  # spam\n",
        "keys": "ops:secretsecret\n",
    }
    for name, text in files.items():
        (idle.folder / name).write_bytes(SAVED[saved](text))
    idle.settings |= {
        "authentication": [{"file": "users"}],
        "authorization.sources": [{"type": "file", "path": "acl"}],
        "banned.file": "bans",
        "api.key_file": "keys",
    }
    assert check(idle).returncode == 0
    idle.start()
    alice = idle.client("a", user="alice", password=b"pw")
    assert list(alice.subscribe(("a/b", 0), ("b", 0)).codes) == [0, NOT_AUTHORIZED]
    idle.dial().connect("m", code=BANNED, user="mallory", password=b"pw")
    assert api(idle, "GET", "/clients", key="ops:secretsecret")[0] == 200


@pytest.mark.parametrize("saved", SAVED)
def test_tables_are_imported_as_spreadsheets_save_them(start, saved):
    broker = start(BUILT_IN)
    for kind, table, said in [
        ("users", "Users;\nUser_ID;Password\nalice;pw\n;\n", "1 users\n"),
        (
            "acl",
            "Username\tPermission\tAction\tTopic\nalice\tAllow\tall\ta\n",
            "1 rules: 1 added, 0 removed\n",
        ),
        ("bans", "As,Who\nclientid,m\n,\n", "1 added\n"),
    ]:
        ran = imported(broker, kind, SAVED[saved](table))
        assert (ran.returncode, ran.stdout, ran.stderr) == (0, said, "")
    assert broker.client("a", user="alice", password=b"pw").subscribe(("a", 0)).codes[0] == 0
    broker.dial().connect("m", code=BANNED, user="alice", password=b"pw")


def test_an_unusable_import_names_the_file_and_changes_nothing(start):
    broker = start(BUILT_IN)
    late = "".join(f"u{number}:$plain$x\n" for number in range(1500)) + "wrong\n"
    for kind, content, cause in [
        ("users", late, "line 1501: "),
        ("users", b"user_id,password\nzo\xeb,x\n", "line 2: invalid UTF-8"),
        ("users", "user_id,password\n", "no users found"),
        ("acl", "# nothing\n", "no rules found"),
        ("acl", "permission,action,topic\n", "no rules found"),
        ("acl", '[{"username": null, "rules": []}]', "line 1: `username` or `clientid` is null"),
        ("bans", "as,who\n,\n", "no bans found"),
    ]:
        ran = imported(broker, kind, content)
        assert ran.returncode == 1 and f"import.csv: {cause}" in ran.stderr, ran
    assert run(broker, "users", "list") == run(broker, "acl", "list") == ""


def test_gbk_is_imported_only_if_it_is_named(start):
    broker = start(BUILT_IN)
    for kind, table in [
        ("users", "user_id,password\n北京,密码\n"),
        ("acl", "username,permission,action,topic\n北京,allow,all,温度\n"),
        ("bans", "as,who\nclientid,丢失\n"),
    ]:
        ran = imported(broker, kind, table.encode("gbk"))
        assert ran.returncode == 1 and "line 2: invalid UTF-8" in ran.stderr and "--encoding gbk" in ran.stderr, ran
        ran = imported(broker, kind, table.encode("gbk"), "--encoding", "gbk")
        assert (ran.returncode, ran.stderr) == (0, ""), ran
    login = {"user": "北京", "password": "密码".encode()}
    assert broker.client("a", **login).subscribe(("温度", 0)).codes[0] == 0
    broker.dial().connect("丢失", code=BANNED, **login)


def test_a_list_of_names_is_read_in_the_named_encoding(start):
    broker = start(BUILT_IN)
    (broker.folder / "names.txt").write_bytes("Müller\n".encode("cp1252"))
    names = ["--names", "names.txt", "--config", str(broker.config_file())]
    for command in ["users generate", "devices enrol --replace", "devices remove --yes"]:
        ran = broker.cli(*command.split(), *names)
        assert ran.returncode == 1 and "line 1: invalid UTF-8" in ran.stderr and "--encoding" in ran.stderr, ran
        ran = broker.cli(*command.split(), *names, "--encoding", "windows-1252")
        assert ran.returncode == 0, ran
        assert ("Müller" in run(broker, "users", "list")) == ("remove" not in command)


def test_the_api_reads_a_file_in_the_named_encoding(start):
    broker = start(BUILT_IN)
    login = {"Authorization": f"Bearer {add_user(broker, 'root')}"}
    database, users = "/authentication/password_based:built_in_database", "user_id,password\n北京,x\n"
    form = f'--b\r\nContent-Disposition: form-data; name="f"; filename="u.csv"\r\n\r\n{users}\r\n--b--\r\n'
    rules = "username,permission,action,topic\n北京,allow,all,温度\n"
    for path, kind, text, expected in [
        (f"{database}/import_users/preview", "text/csv", users, "北京"),
        (f"{database}/import_users", "multipart/form-data; boundary=b", form, '"success":1'),
        ("/authorization/sources/built_in_database/import_rules", "text/csv", rules, '"added":1'),
        ("/banned/preview", "text/csv", "as,who\nclientid,丢失\n", "丢失"),
    ]:
        for query, code, said in [
            ("", 400, "line 2: invalid UTF-8: save the file as UTF-8, or name its `encoding`"),
            ("?encoding=auto", 400, "unknown encoding `auto`"),
            ("?encoding=gbk", 200, expected),
        ]:
            headers = login | {"Content-Type": kind}
            status, _, answer = request(broker, "POST", f"/api/v5{path}{query}", text.encode("gbk"), headers)
            assert status == code and said in answer.decode(), (path, query, answer)
    assert broker.client("a", user="北京", password=b"x").subscribe(("温度", 0)).codes[0] == 0


def test_a_pem_file_loads_with_the_nul_that_mysql_appends(broker, tmp_path):
    broker.expect_log("backend_down|bridge_down|config_refused")
    pem, file = (certificates() / "ca.pem").read_text() + "\0", tmp_path / "ca.pem"
    tls = {"cacertfile": str(file)}
    for name, source in [("certfile", "server.pem"), ("keyfile", "server.key")]:
        (tmp_path / name).write_bytes((certificates() / source).read_bytes() + b"\0")
        tls[name] = str(tmp_path / name)
    url = f"https://{HOST}:{free_port()}/"
    changes = [
        {"authentication": [{"backend": "http", "http": {"url": url} | tls}]},
        {"connectors.http.c": {"url": url, "ssl": tls}},
    ]
    file.write_bytes(b"# Z\xfcrich\n" + pem.encode())
    status, problem = api(broker, "PUT", "/configs", changes[0])
    assert status == 409 and "line 1: invalid UTF-8: save the file as UTF-8" in problem["message"]
    ok(broker, "PUT", "/configs", changes[1])
    file.write_text(pem * 2)
    for change in [*changes, {"connectors.http.inline": {"url": url, "ssl": {"cacertfile": pem * 2 + "\n\0\0"}}}]:
        ok(broker, "PUT", "/configs", change)
    rows = [row for row in ok(broker, "GET", "/config/certificates")["data"] if row["key"].endswith("cacertfile")]
    assert [len(row["certificates"]) for row in rows] == [2, 2, 2]
    inline = {"backend": "http", "http": {"url": url, "cacertfile": pem * 2}}
    ok(broker, "PUT", "/configs", {"authentication": [inline]})
    rows = [row for row in ok(broker, "GET", "/config/certificates")["data"] if row["key"].endswith("cacertfile")]
    assert [len(row["certificates"]) for row in rows] == [2, 2, 2]


def test_an_entry_that_would_miss_its_purpose_gets_a_warning(start):
    broker = start(BUILT_IN)
    rules = "username,topic,permission,action\n"
    ok(broker, "POST", "/devices", {"ids": ["sensor"]})
    for kind, content, warning in [
        ("users", "sensor:$plain$1\n", "the device `sensor` becomes an ordinary user"),
        ("users", "a:$plain$1\nb:$plain$2\na:$plain$3\n", "`a` is a duplicate"),
        ("users", "password,user_id\npw ,a\n", "line 2: `password` starts or ends with a space"),
        ("acl", rules + "bob ,a,deny,all\n", "does not match `bob`"),
        ("acl", rules + '"bob\u00a0",a,deny,all\n', "does not match `bob`"),
        ("acl", rules + 'bob,"a ",deny,all\n', "does not match `a`"),
        ("bans", '{"as": "username", "who": "bob "}', "does not match `bob`"),
        ("bans", "as,who,until\nclientid,c,\nclientid,c,1h\n", "`c` is a duplicate"),
        ("bans", "as,who,until\nclientid,c,46450\n", "`c` ended at 1970"),
        ("bans", "as,who,until\nclientid,c,2100/1/1 8:00\n", "read as UTC"),
    ]:
        ran = imported(broker, kind, content)
        assert ran.returncode == 0 and warning in ran.stderr, ran


def test_one_request_imports_many_passwords_or_none(start):
    broker = start()
    ok(
        broker,
        "POST",
        "/authentication",
        {"backend": "built_in_database", "password_hash_algorithm": {"name": "bcrypt", "salt_rounds": 5}},
    )
    path = "/authentication/password_based:built_in_database/import_users"
    users = [{"user_id": f"d{number % 110}", "password": str(number)} for number in range(111)]
    assert api(broker, "POST", path, [*users, {"user_id": "last"}])[0] == 400
    assert len(ok(broker, "POST", f"{path}/preview", users)["users"]) == 111
    assert run(broker, "users", "list") == ""
    assert ok(broker, "POST", path, users)["warnings"] == ["`d0` is a duplicate: its last entry is used"]
    broker.client("c", user="d0", password=b"110")


def test_the_usual_spellings_of_a_time_are_read_everywhere(idle):
    (idle.folder / "bans").write_text(
        "client now until 2100-01-01 12:00:00 # note\nclient ever until 253402300799\nclient once until 1600000000\n"
    )
    idle.settings["banned.file"] = "bans"
    idle.start()
    idle.dial().connect("now", code=BANNED)
    idle.dial().connect("ever", code=BANNED)
    client = idle.client("once")
    for since, count in [("2h", 1), ("4102444800", 0), ("2020-01-01%2012:00", 1)]:
        assert len(ok(idle, "GET", f"/clients?gte_connected_at={since}")["data"]) == count, since
    client.disconnect()

    def deadlines(name, until):
        assert imported(idle, "bans", f"as,who,until\nclientid,{name},{until}\n").returncode == 0
        yield ok(idle, "GET", f"/banned?clientid={name}")["data"][0]["until"]
        yield ok(idle, "POST", "/banned", {"as": "username", "who": name, "until": until})["until"]
        yield ok(idle, "POST", "/api_key", {"name": name, "expired_at": until})["expired_at"]
        yield ok(idle, "POST", "/trace", {"name": name, "type": "clientid", "clientid": "c", "end_at": until})["end_at"]

    for name, until in [("number", 4102444800), ("text", "2100-01-01 00:00:00")]:
        assert set(deadlines(name, until)) == {"2100-01-01T00:00:00Z"}
    before = int(time.time())
    for deadline in deadlines("duration", "2h"):
        assert before <= datetime.fromisoformat(deadline).timestamp() - 7200 <= time.time()


def test_an_ignored_column_gets_a_warning(start):
    ran = imported(start(BUILT_IN), "acl", "username,permission,action,topic,notes\nu,allow,all,a,north\n")
    warning = "skein: warning: import.csv: line 1: the unknown column `notes` is ignored\n"
    assert (ran.returncode, ran.stderr) == (0, warning)


def test_the_import_of_bare_digests_says_what_it_assumed_and_takes_flags(start):
    broker = start(BUILT_IN)
    table = f"user_id,password_hash,salt\nbob,{hashlib.sha256(b'pwNaCl').hexdigest()},NaCl\n"
    ran = imported(broker, "users", table)
    assert ran.returncode == 0 and "sha256 with the salt as prefix" in ran.stderr, ran
    broker.dial().connect("b", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=b"pw")
    ran = imported(broker, "users", table, "--hash-function", "sha256", "--salt-position", "suffix")
    assert (ran.returncode, ran.stderr) == (0, "")
    broker.client("b", user="bob", password=b"pw")


def test_exports_hold_no_formulas_and_imports_restore_the_names(start):
    broker, other = start(BUILT_IN), start(BUILT_IN)
    assert imported(broker, "users", "=1+1:$plain$x\n'@a:$plain$x\n").returncode == 0
    run(broker, "acl", "add", "allow user =1+1 subscribe +/status")
    for kind, cells in [("users", {"'=1+1", "''@a"}), ("acl", {"'=1+1", "'+/status"})]:
        table = run(broker, kind, "export", "--csv")
        assert cells <= set(table.replace("\n", ",").split(","))
        assert imported(other, kind, table).returncode == 0
        assert run(other, kind, "export") == run(broker, kind, "export")


def test_a_translated_rule_denies_what_the_original_did(idle):
    original = SAVED["bom"]('{deny, all, subscribe, ["eq a/#"]}.\n{allow, all}.\n')
    command = [binary(), "acl", "import", "--from", "emqx"]
    ran = subprocess.run(command, input=original, capture_output=True, check=True, timeout=20)
    assert ran.stderr == b""
    (idle.folder / "acl").write_bytes(ran.stdout)
    idle.settings["authorization.sources"] = [{"type": "file", "path": "acl"}]
    idle.start()
    assert list(idle.client("c").subscribe(("a/#", 0), ("a/b", 0)).codes) == [NOT_AUTHORIZED, 0]


def test_config_check_names_every_missing_file(idle):
    idle.settings |= {
        "authentication": [
            {"file": "no-users"},
            {"mechanism": "jwt", "secret_file": "no-secret"},
            {"backend": "built_in_database", "bootstrap_file": "no-bootstrap"},
        ],
        "authorization.sources": [{"path": "no-acl"}, {"path": "no-more"}],
        "banned.file": "no-bans",
        "api.key_file": "no-keys",
        "cluster.key_file": "no-cluster",
        "cluster.seeds_file": "no-seeds",
        "listeners.ssl.a.bind": "127.0.0.1:0",
        "listeners.ssl.a.ssl_options": {"certfile": "no-chain", "keyfile": "no-private"},
        "listeners.ssl.b.bind": "127.0.0.1:0",
        "listeners.ssl.b.ssl_options.psk_file": "no-psk",
    }
    ran = check(idle)
    assert ran.returncode == 1
    names = "users secret bootstrap acl more bans keys cluster seeds chain private psk"
    for name in names.split():
        assert ran.stdout.count(f"no-{name}") == 1, name + ran.stdout
    assert not (idle.folder / "data").exists()


@pytest.mark.parametrize(
    "settings",
    [
        {"authentication": [{"backend": "built_in_database", "precondition": "clientid == ((("}]},
        {"authentication": [{"file": "skein.conf"}]},
        {"authorization.sources": [{"path": "skein.conf"}]},
        {"mqtt.client_attrs_init": [{"set_as_attr": "a", "expression": "nth("}]},
        {"listeners.tcp.default.bind": "/nowhere/mqtt.sock"},
        {"node.cpus": "4095"},
        {"node.data_dir": "skein.conf/data"},
    ],
)
def test_config_check_refuses_what_a_start_refuses(idle, settings):
    idle.settings |= settings
    assert check(idle).returncode == 1
    assert idle.cli("run", "--config", str(idle.config_file())).returncode == 1


def test_config_check_works_beside_a_running_broker(start):
    ran = check(start(BUILT_IN))
    assert ran.returncode == 0 and ran.stdout.endswith("no mistakes\n"), ran


def test_a_change_beyond_the_limits_is_refused(broker):
    for change, cause in [
        ({"a." * 20_000 + "a": 1}, "10 levels"),
        ({f"a{number}": 1 for number in range(5001)}, "5000 keys"),
    ]:
        code, problem = api(broker, "PUT", "/configs?dry_run=true", change)
        assert code == 409 and cause in problem["message"]
    broker.client("c")


def test_a_ban_import_exits_with_1_for_a_bad_value_and_2_for_a_malformed_file(broker):
    for content, code in [
        ("as,who,until\nclientid,c,soon\n", 1),
        ('{"as": "clientid", "who": "c", "until": "soon"}', 1),
        ('{"as": "email", "who": "c"}', 1),
        ('[{"as": "clientid"}]', 1),
        ("as,who\nemail,c\n", 2),
        ("[{]", 2),
    ]:
        assert imported(broker, "bans", content).returncode == code, content
