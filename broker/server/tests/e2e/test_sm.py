"""Chinese national cryptography with independent clients: OpenSSL 4 for RFC 8998, Tongsuo for both protocols."""

import hashlib
import json
import shutil
import signal
import socket
import ssl
import subprocess

import pytest

import transports
import wire
from broker import HOST, free_port, until
from raw import DEADLINE, Closed, RawClient
from sm_clients import RFC8998, SIGNER_ID, OpenSsl, Tongsuo
from test_files import BUILT_IN, imported
from test_tls import ACCEPTED

pytestmark = [pytest.mark.skein, pytest.mark.transports]

ECC = ["ECC_SM4_GCM_SM3", "ECC_SM4_CBC_SM3"]
ECDHE = ["ECDHE_SM4_GCM_SM3", "ECDHE_SM4_CBC_SM3"]
VERIFY = {"verify": "verify_peer"}
NOT_AUTHORIZED, BAD_USER_NAME_OR_PASSWORD = 0x87, 0x86


def dev_certs(folder):
    command = [transports.ROOT / "scripts" / "dev-certs", "--sm", folder]
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    return folder


@pytest.fixture(scope="module")
def certs(tmp_path_factory):
    return dev_certs(tmp_path_factory.mktemp("sm"))


def settings(certs, port, options=None, kind="ssl"):
    """A listener for ordinary TLS, RFC 8998 and TLCP. An option that is None is left out."""
    files = {
        "certfile": "server.pem",
        "keyfile": "server.key",
        "sm.sign_certfile": "sm-sign.pem",
        "sm.sign_keyfile": "sm-sign.key",
        "sm.enc_certfile": "sm-enc.pem",
        "sm.enc_keyfile": "sm-enc.key",
    }
    if (options or {}).get("verify") == "verify_peer":
        files |= {"cacertfile": "ca.pem", "sm.cacertfile": "sm-ca.pem"}
    options = {key: str(certs / name) for key, name in files.items()} | (options or {})
    path = f"listeners.{kind}.default"
    keys = {f"{path}.ssl_options.{key}": it for key, it in options.items() if it is not None}
    return keys | {f"{path}.bind": f"{HOST}:{port}", "node.shards": 2}


def clients(certs, identity=None):
    """A client and its suite for all that works with or without a certificate."""
    authority = certs / "sm-ca.pem"
    suites = [RFC8998, *ECC, *(ECDHE if identity else [])]
    tongsuo = [(Tongsuo(suite, authority, identity), suite) for suite in suites]
    return [*tongsuo, (OpenSsl(authority, identity), RFC8998)]


def connects(port, context):
    try:
        with RawClient((HOST, port), kind="ssl", context=context) as client:
            client.connect("device")
    except Closed, ConnectionError, ssl.SSLError:
        return False
    return True


def logged(broker, code):
    return [line for line in broker.log().splitlines() if code in line]


@pytest.mark.parametrize("kind", ["ssl", "wss"])
@pytest.mark.parametrize("identity", [None, "sm-client"])
def test_mqtt_through_every_suite_on_one_port(start, certs, kind, identity):
    port = free_port()
    broker = start(settings(certs, port, VERIFY if identity else None, kind))
    ordinary = ssl.create_default_context(cafile=certs / "ca.pem")
    ordinary.load_cert_chain(certs / "client.pem", certs / "client.key")
    everybody = [*clients(certs, identity and certs / identity), (ordinary, "TLS_AES_128_GCM_SHA256")]
    payload = bytes(range(250)) * 80
    for number, (context, suite) in enumerate(everybody):
        with RawClient((HOST, port), kind=kind, context=context) as client:
            client.connect(f"device-{number}")
            client.subscribe((f"echo/{number}", 0))
            client.publish(f"echo/{number}", payload)
            assert client.expect(wire.PUBLISH).payload == payload
            (shown,) = json.loads(broker.ask("GET", f"/api/v5/clients?clientid=device-{number}"))["data"]
            version = "tlsv1.3" if suite.startswith("TLS_") else "tlcp"
            assert (shown["tls_version"], shown["tls_cipher"]) == (version, suite)


@pytest.mark.core
def test_rfc_8998_and_tlcp_carry_a_message(start, certs):
    port = free_port()
    subscriber = start(settings(certs, port)).client("subscriber")
    subscriber.subscribe("a")
    for suite in (RFC8998, *ECC):
        with RawClient((HOST, port), kind="ssl", context=Tongsuo(suite, certs / "sm-ca.pem", None)) as client:
            client.connect("device")
            client.publish("a", suite, 1)
        assert subscriber.message().payload == suite.encode()


def test_rfc_8998_retries_the_hello_and_resumes(start, certs, tmp_path):
    port, session = free_port(), str(tmp_path / "session")
    start(settings(certs, port, VERIFY))
    client = OpenSsl(certs / "sm-ca.pem", certs / "sm-client", groups="X25519:curveSM2")
    packets = wire.connect(wire.V311, "device") + wire.PING + b"\xe0\0"
    for option, word in (("-sess_out", b"\nNew, "), ("-sess_in", b"\nReused, ")):
        command = client.command((HOST, port), "-ign_eof", option, session)
        said = subprocess.run(command, input=packets, capture_output=True, check=False, timeout=DEADLINE)
        assert ACCEPTED in said.stdout and word in said.stdout, said


def test_only_refuses_ordinary_tls_and_needs_no_other_certificate(start, certs):
    port = free_port()
    options = {"sm.only": True, "certfile": None, "keyfile": None, "cacertfile": None}
    broker = start(settings(certs, port, options | VERIFY))
    assert all(connects(port, context) for context, _ in clients(certs, certs / "sm-client"))
    assert not connects(port, ssl.create_default_context(cafile=certs / "ca.pem"))
    until(lambda: logged(broker, "none of the listener's SM cipher suites"), "the refusal is logged")


def test_a_certificate_is_the_user_name_and_counts_in_rules(start, certs, tmp_path):
    port, rules = free_port(), tmp_path / "acl.conf"
    rules.write_text("allow user device-1 publish devices/${cert_common_name}\ndeny all publish #\n")
    more = {
        "listeners.ssl.default.peer_cert_as_username": "cn",
        "authorization.sources": [{"type": "file", "path": str(rules)}],
    }
    start(settings(certs, port, VERIFY) | more)
    for context, _ in clients(certs, certs / "sm-client"):
        with RawClient((HOST, port), kind="ssl", context=context) as client:
            client.connect("device", user="somebody-else")
            assert client.publish("devices/device-1", qos=1).code < 0x80
            assert client.publish("devices/device-2", qos=1).code == NOT_AUTHORIZED


@pytest.mark.parametrize(
    "case, reason",
    [
        ("expired", "it expired"),
        ("foreign", "its signature does not match its issuer"),
        ("revoked", "it is revoked"),
        ("missing", "the client sent no certificate"),
    ],
)
def test_a_bad_client_certificate_is_refused(start, certs, tmp_path, case, reason):
    (tmp_path / "index").touch()
    own = "database=index\nunique_subject=no\nrand_serial=yes\nnew_certs_dir=.\ndefault_md=sm3\n"
    own += "default_crl_days=2\ndefault_days=2\npolicy=names\nx509_extensions=leaf\n"
    sections = "[names]\ncommonName=supplied\n[leaf]\nbasicConstraints=CA:FALSE\n"
    (tmp_path / "ca.conf").write_text(f"[ca]\ndefault_ca=own\n[own]\n{own}{sections}")

    def openssl(arguments):
        command = ["openssl", *arguments.split()]
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, timeout=60)

    ca = f"ca -batch -config ca.conf -cert {certs}/sm-ca.pem -keyfile {certs}/sm-ca.key -sigopt {SIGNER_ID}"
    dates = "-startdate 20200101000000Z -enddate 20210101000000Z" if case == "expired" else ""
    for role in ("sign", "enc"):
        shutil.copy(certs / f"sm-client-{role}.key", tmp_path / f"bad-{role}.key")
        openssl(f"req -new -sm3 -subj /CN=bad -key bad-{role}.key -out csr")
        openssl(f"{ca} -in csr -notext -out bad-{role}.pem {dates}")
    if case == "revoked":
        openssl(f"{ca} -revoke bad-sign.pem")
    openssl(f"{ca} -gencrl -out sm.crl")
    bad = dev_certs(tmp_path / "other") / "sm-client" if case == "foreign" else tmp_path / "bad"

    port = free_port()
    broker = start(settings(certs, port, VERIFY | {"crlfiles": [str(tmp_path / "sm.crl")]}))
    assert connects(port, Tongsuo(ECDHE[0], certs / "sm-ca.pem", certs / "sm-client"))
    refused = clients(certs, None if case == "missing" else bad)
    assert not any(connects(port, context) for context, _ in refused)
    until(lambda: logged(broker, "client_certificate_refused"), "the refusal is logged")
    assert all(reason in line for line in logged(broker, "client_certificate_refused"))


def test_sm_certificates_are_read_again(start, certs, tmp_path):
    port, own, new = free_port(), shutil.copytree(certs, tmp_path / "own"), dev_certs(tmp_path / "new")
    broker = start(settings(own, port))
    with RawClient((HOST, port), kind="ssl", context=Tongsuo(ECC[0], certs / "sm-ca.pem")) as before:
        before.connect("before")
        assert not connects(port, Tongsuo(ECC[0], new / "sm-ca.pem"))
        # The broker may look while only some of the files are new.
        broker.expect_log("Changed certificates can't be used")
        shutil.copytree(new, own, dirs_exist_ok=True)
        broker.process.send_signal(signal.SIGHUP)
        until(lambda: connects(port, Tongsuo(ECC[0], new / "sm-ca.pem")), "the new pair is shown")
        assert connects(port, OpenSsl(new / "sm-ca.pem"))
        assert before.publish("still/here", qos=1).code < 0x80


def test_a_bad_handshake_gets_an_alert_and_a_throttled_log_line(start, certs):
    port = free_port()
    broker = start(settings(certs, port))

    def answer(hello):
        with socket.create_connection((HOST, port), DEADLINE) as plain:
            plain.sendall(hello)
            return plain.recv(100)

    with socket.create_connection((HOST, port), DEADLINE) as plain:
        plain.sendall(b"\x16\1\1\0\x2d\1\0\0\x29\1\1")
    until(lambda: logged(broker, "the handshake is truncated"), "the early end is logged")
    for _ in range(650):
        assert answer(b"\x16\1\1\0\6\1\0\0\2\1\1") == b"\x15\1\1\0\2\2\x32"
    broker.stop()
    assert 0 < len(logged(broker, "ClientHello is malformed")) < 650


def test_config_check_names_what_is_wrong(idle, certs):
    def check(options, kind="ssl"):
        idle.settings = base | settings(certs, free_port(), options, kind)
        ran = idle.cli("config", "check", str(idle.config_file()))
        return ran.stdout + ran.stderr if ran.returncode else None

    base = dict(idle.settings)
    assert check({}) is None
    swapped = {
        f"sm.{role}_{kind}file": str(certs / f"sm-{other}.{suffix}")
        for role, other in (("sign", "enc"), ("enc", "sign"))
        for kind, suffix in (("cert", "pem"), ("key", "key"))
    }
    said = check(swapped)
    assert "sm-enc.pem holds no usable SM2 signing certificate" in said and "swapped" in said, said
    assert "sm.enc_keyfile` is required" in check({"sm.enc_keyfile": None})
    assert "sm.sign_certfile` is required" in check({"sm.sign_certfile": None})
    assert "is not supported for QUIC" in check({}, "quic")


@pytest.mark.core
def test_sm3_digests_are_imported(start):
    broker, digest = start(BUILT_IN), hashlib.new("sm3", b"NaClpw").hexdigest()
    table = f"user_id,password_hash,salt\nbob,{digest},NaCl\n"
    ran = imported(broker, "users", table, "--hash-function", "sm3", "--salt-position", "prefix")
    assert (ran.returncode, ran.stderr) == (0, "")
    broker.client("b", user="bob", password=b"pw")
    broker.dial().connect("b", code=BAD_USER_NAME_OR_PASSWORD, user="bob", password=b"other")
