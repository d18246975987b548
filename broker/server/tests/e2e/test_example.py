"""The file that `skein config example` writes: every example in it works when uncommented."""

import json
import re
import subprocess

import pytest

import transports
from backends import Http
from broker import HOST, free_port
from machine import require_open_files
from databases import KINDS, PASSWORDS
from raw import DEADLINE, RawClient
from test_api import api
from test_listeners import Unix
from test_published_keys import Issuer

pytestmark = [pytest.mark.skein, pytest.mark.management]
BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED = 0x86, 0x87


def examples(idle) -> list:
    """The commented examples, each without its comment signs."""
    text = idle.cli("config", "example").stdout
    blocks = [[line[2:] for line in block.splitlines() if line.startswith("# ")] for block in text.split("\n\n")]
    left = [line for line in text.splitlines() if line and not line.startswith(("# ", "##"))]
    assert not left, f"in force without being uncommented: {left}"
    return ["\n".join(block) for block in blocks if block]


def here(idle, text) -> str:
    """The same with places of the test's own for what other tests may use at the same time."""
    text = re.sub(r'"127\.0\.0\.1:\d+"', lambda _: f'"{HOST}:{free_port()}"', text)
    return text.replace("certs/", f"{transports.certificates()}/").replace("/run/skein/", f"{idle.folder}/").replace("= data", f"= {idle.folder}/data")


KEY = "5e" * 32
FILES = {
    "users": "acme-7:$plain$open sesame\n",
    "users.csv": "user_id,password,is_superuser\n00:1a:2b,x,false\n",
    "jwt.secret": "x" * 32,
    "acl": "allow user acme-7,device-1,device-7 publish a/b\n",
    "bans": "user mallory\n",
    "db.secret": "x\n",
    "keys": f"device-7:{KEY}\n",
}


def connect(listener):
    """A client that a listener of the examples takes, as what it is for."""
    name, address = listener["name"], (HOST, listener["port"])
    known = {"user": "acme-7", "password": b"open sesame"}
    if name == "tcp:local":
        client = Unix(listener["address"])
    elif name == "tcp:proxied":
        client = RawClient(address)
        client.send(b"PROXY TCP4 203.0.113.7 127.0.0.1 4000 1883\r\n")
    elif name == "ssl:certified":
        client, known = RawClient(address, kind="ssl", context=transports.tls("client")), {}
    else:
        client = RawClient(address, kind=name.split(":")[0])
    client.connect(**known)
    return client


def run(idle, text):
    """Starts the broker with this configuration, and connects to each of its listeners."""
    if "max_connections = 10000" in text:
        require_open_files(12000)
    for name, content in (FILES | {"jwt.pem": signer().public()}).items():
        (idle.folder / name).write_text(content)
    idle.settings = {key: value for key, value in idle.settings.items() if key.startswith("node")}
    path = idle.config_file()
    ports = f'listeners.tcp.default.bind = "{HOST}:{free_port()}"\napi.bind = "{HOST}:{idle.api_port}"\n'
    path.write_text(path.read_text() + ports + text.replace("api.bind", "# api.bind").replace("api.ssl", "# api.ssl"))
    idle.config_file = lambda: path
    idle.start()
    found = {}
    for listener in json.loads(idle.get("/status?format=json"))["listeners"]:
        found[listener["name"]] = listener["name"].split(":")[0]
        if listener["name"] == "ssl:keys":
            # Python's own library has no shared keys.
            command = ["mosquitto_pub", "-h", HOST, "-p", str(listener["port"]), "--psk-identity", "device-7", "--psk", KEY, "-t", "a/b", "-m", "hi", "-q", "1"]
            subprocess.run(command, check=True, timeout=DEADLINE)
            continue
        client = connect(listener)
        assert client.publish("a/b", b"hi", qos=1).code in (0, 0x10)
        client.close()
    idle.stop()
    return found


def signer() -> Issuer:
    """Somebody who signs tokens with one key."""
    issuer = Issuer()
    issuer.change("only")
    return issuer


def test_all_examples_together(idle):
    assert idle.cli("cluster", "keygen", "cluster.key").returncode == 0
    # Nobody listens where the examples send figures.
    idle.expect_log("Could not export to a monitoring system")
    # Nor do the servers exist that know clients.
    idle.expect_log("A backend does not answer")
    # Nor do the other nodes.
    found = run(idle, here(idle, "\n".join([*examples(idle), "cluster.join_wait = 0s"])))
    assert set(transports.KINDS) <= set(found.values()) and {"tcp:local", "ssl:certified", "ssl:keys"} <= set(found)


@pytest.mark.variant
def test_each_example_alone(idle, tmp_path):
    assert idle.cli("cluster", "keygen", "cluster.key").returncode == 0
    for name, content in (FILES | {"jwt.pem": signer().public()}).items():
        (idle.folder / name).write_text(content)
    for text in examples(idle):
        path = tmp_path / "one.conf"
        path.write_text(here(idle, text))
        checked = idle.cli("config", "check", str(path))
        assert checked.returncode == 0, text + checked.stdout


def test_the_example_with_a_public_key_knows_who_signs(start, idle, tmp_path):
    (text,) = (text for text in examples(idle) if "public_key_file" in text)
    issuer = signer()
    (tmp_path / "jwt.pem").write_text(issuer.public())
    broker = start(text=text.replace("jwt.pem", str(tmp_path / "jwt.pem")))
    broker.client("c", user="alice", password=issuer.token(sub="alice"))
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=issuer.token(sub="alice"))
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=signer().token(sub="alice"))


def test_the_examples_of_checks_and_certificates_say_who_a_client_is(start, idle):
    certified, keys, checks = (next(text for text in examples(idle) if part in text) for part in ("ssl.certified", "ssl.keys", "cinfo"))
    (idle.folder / "keys").write_text(FILES["keys"])
    port = free_port()
    devices = f'listeners.tcp.devices.bind = "{HOST}:{port}"'
    broker = start(text="\n".join([here(idle, certified), here(idle, keys).replace("= keys", f'= "{idle.folder}/keys"'), checks, devices]))
    listeners = {listener["name"]: listener for listener in json.loads(broker.get("/status?format=json"))["listeners"]}
    client = connect(listeners["ssl:certified"])
    shown = api(broker, "GET", "/clients/device-1")[1]
    assert (shown["clientid"], shown["username"]) == ("device-1", "device-1")
    client.close()
    for name, code in (("sensor-7", 0), ("sensor-x", BAD_USER_NAME_OR_PASSWORD), ("test-1", BAD_USER_NAME_OR_PASSWORD)):
        client = RawClient((HOST, port))
        client.connect(name, code=code)
        client.close()


def at(server, text) -> str:
    """An example of a database or a directory, with the places and the password of one that runs."""
    place = server.place("starttls")
    if server.kind == "ldap":
        text = text.replace("ldap://127.0.0.1:389", place["url"]).replace("ou=devices,dc=example,dc=org", place["base_dn"])
        login = " ".join(f"{key} = {json.dumps(place[key])}," for key in ("username", "password_file", "cacertfile"))
        return text.replace("starttls = true,", f"starttls = true, {login}")
    text = re.sub(r'server = "[^"]*",? *', "", text).replace("database {", f'database {{ server = "{HOST}:{server.port}",')
    return text.replace("name = mqtt,", f"name = {place.get('name')},").replace("db.secret", place["password_file"])


@pytest.mark.variant
@pytest.mark.parametrize("kind", list(KINDS))
def test_the_examples_of_databases_and_directories_know_their_users(start, idle, kind):
    server = KINDS[kind]()
    try:
        texts = [text for text in examples(idle) if f"backend = {kind}" in text or f"type = {kind}" in text]
        assert texts
        broker = start(text="\n".join(at(server, text) for text in texts))
        client = broker.client("c", user="alice", password=PASSWORDS["alice"].encode())
        assert client.publish("up/c/x", b"", 1).code in (0, 0x10)
        broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=b"wrong")
        if any("type =" in text for text in texts):
            assert client.publish("other", b"", 1).code == NOT_AUTHORIZED
    finally:
        server.remove()


def test_the_examples_of_a_server_of_yours_ask_it(start, idle):
    server = Http(lambda fields: {"result": "allow" if "a/b" == fields.get("topic", "a/b") else "deny"})
    try:
        # That for SCRAM is told apart: it has no answer for passwords.
        texts = [text for text in examples(idle) if "http.url" in text and "scram" not in text]
        assert len(texts) == 2
        broker = start(text=re.sub(r"http://127\.0\.0\.1:\d+", server.url(""), "\n".join(texts)))
        client = broker.client("c", user="alice", password=b"x")
        assert client.publish("a/b", b"", 1).code in (0, 0x10)
        assert client.publish("a/c", b"", 1).code == NOT_AUTHORIZED
        assert [path for path, _, _ in server.asked] == ["/mqtt/user", "/mqtt/acl", "/mqtt/acl"]
    finally:
        server.stop()
