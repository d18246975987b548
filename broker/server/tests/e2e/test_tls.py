"""TLS as other people's programs speak it: `openssl s_client` in every version and suite, and clients that misbehave."""

import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import time
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

import transports
import wire
from broker import HOST, free_port, until
from raw import DEADLINE, RawClient
from test_api import run
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.transports]

KEY = "00112233445566778899aabbccddeeff"
OTHER_KEY = "ffeeddccbbaa99887766554433221100"

TLS12 = ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-CHACHA20-POLY1305"]
TLS13 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]
PSK12 = ["ECDHE-PSK-CHACHA20-POLY1305", "PSK-AES256-GCM-SHA384", "PSK-AES128-GCM-SHA256", "PSK-CHACHA20-POLY1305"]
PSK13 = ["TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"]


class Tls:
    """A broker with a listener for TCP and one for TLS with `options`."""

    def __init__(self, start, options=None, more=None, shards=2):
        self.tcp, self.port = free_port(), free_port()
        files = {"certfile": str(certificates() / "server.pem"), "keyfile": str(certificates() / "server.key")}
        keys = {f"listeners.ssl.default.ssl_options.{key}": value for key, value in (files if options is None else options).items()}
        keys |= {"node.shards": shards, "listeners.tcp.default.bind": f"{HOST}:{self.tcp}", "listeners.ssl.default.bind": f"{HOST}:{self.port}"}
        self.broker = start(keys | (more or {}))

    def s_client(self, *arguments, packets=wire.connect(wire.V311, "s_client")) -> tuple[bytes, str]:
        """What the broker answers to `packets`, and what `openssl s_client` says of the connection."""
        command = ["openssl", "s_client", "-nocommands", "-ign_eof", "-connect", f"{HOST}:{self.port}", "-CAfile", str(certificates() / "ca.pem")]
        client = subprocess.Popen([*command, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        # A DISCONNECT ends the connection, and with it the program.
        said, _ = client.communicate(packets + wire.PING + b"\xe0\0", timeout=DEADLINE)
        return said, said.decode(errors="replace")

    def tcp_client(self, client_id="observer") -> RawClient:
        client = RawClient((HOST, self.tcp), wire.V5)
        self.broker.clients.append(client)
        client.connect(client_id)
        return client

    def dial(self, context=None) -> ssl.SSLSocket:
        plain = socket.create_connection((HOST, self.port), DEADLINE)
        return (context or transports.tls()).wrap_socket(plain, server_hostname="localhost")


@pytest.fixture
def tls(start):
    return Tls(start)


ACCEPTED = b"\x20\x02\0\0\xd0\0"


@pytest.mark.parametrize("version, option, suite", [("-tls1_2", "-cipher", suite) for suite in TLS12] + [("-tls1_3", "-ciphersuites", suite) for suite in TLS13])
def test_every_version_and_suite(tls, version, option, suite):
    said, text = tls.s_client(version, option, suite, "-servername", "localhost", "-verify_return_error", "-alpn", "mqtt")
    assert ACCEPTED in said and f"Cipher is {suite}" in text, text
    assert "ALPN protocol: mqtt" in text and "Verify return code: 0 (ok)" in text, text


@pytest.mark.parametrize(
    "arguments",
    [
        ["-tls1_1", "-cipher", "ALL:@SECLEVEL=0"],
        ["-tls1_2", "-cipher", "ECDHE-ECDSA-AES128-SHA"],
        ["-tls1_2", "-cipher", "ALL:@SECLEVEL=0:!ECDHE"],
        ["-tls1_3", "-ciphersuites", "TLS_AES_128_CCM_SHA256"],
        ["-alpn", "h2"],
        ["-groups", "X448"],
    ],
    ids=["tls11", "cbc", "no_forward_secrecy", "ccm", "alpn", "group"],
)
def test_what_is_not_offered_is_refused(tls, arguments):
    said, text = tls.s_client(*arguments)
    assert ACCEPTED not in said and "alert" in text, text


@pytest.mark.core_case("-tls1_3")
@pytest.mark.parametrize("version", ["-tls1_2", "-tls1_3"])
def test_resumption(tls, tmp_path, version):
    session = str(tmp_path / "session")
    said, text = tls.s_client(version, "-sess_out", session)
    assert ACCEPTED in said and "\nNew, " in text, text
    said, text = tls.s_client(version, "-sess_in", session)
    assert ACCEPTED in said and "\nReused, " in text, text


def test_the_certificate_is_the_one_for_the_name(start, tmp_path):
    key, chain = tmp_path / "other.key", tmp_path / "other.pem"
    subject = ["-subj", "/CN=other", "-addext", "subjectAltName=DNS:other.example,DNS:*.wild.example"]
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "10"]
    subprocess.run([*command, "-keyout", key, "-out", chain, *subject], check=True, capture_output=True, timeout=DEADLINE)
    # The warning begins in the last quarter of the lifetime.
    fresh = x509.load_pem_x509_certificate(chain.read_bytes())
    aged = x509.CertificateBuilder(fresh.issuer, fresh.subject, extensions=list(fresh.extensions)).public_key(fresh.public_key()).serial_number(1)
    aged = aged.not_valid_before(fresh.not_valid_before_utc - timedelta(days=80)).not_valid_after(fresh.not_valid_after_utc)
    chain.write_bytes(aged.sign(load_pem_private_key(key.read_bytes(), None), fresh.signature_hash_algorithm).public_bytes(Encoding.PEM))
    own = {"certfile": str(certificates() / "server.pem"), "keyfile": str(certificates() / "server.key")}
    tls = Tls(start, own | {"sni": [{"certfile": str(chain), "keyfile": str(key)}]})
    tls.broker.expect_log("A certificate is about to expire")
    until(lambda: "about to expire" in tls.broker.log(), "the operator is told")
    for name, common_name in [("localhost", "localhost"), ("other.example", "other"), ("a.wild.example", "other"), ("stranger.example", "localhost"), (None, "localhost")]:
        _, text = tls.s_client(*(["-servername", name] if name else ["-noservername"]))
        assert f"subject=CN = {common_name}\n" in text, text


def test_a_listener_is_opened_again_with_the_certificate_that_it_has(start, tmp_path):
    files = {key: tmp_path / name for key, name in (("certfile", "server.pem"), ("keyfile", "server.key"))}
    for path in files.values():
        shutil.copy(certificates() / path.name, path)
    tls = Tls(start, {key: str(path) for key, path in files.items()})
    tls.broker.expect_log("Changed certificates can't be used")
    files["certfile"].write_text("none")
    run(tls.broker, "listeners", "restart", "ssl:default")
    tls.dial().close()
    listener = json.loads(tls.broker.ask("GET", "/api/v5/listeners/ssl:default"))
    assert listener["enable"] and listener["status"]["running"]


@pytest.mark.core
def test_revoked_certificates(start, tmp_path):
    """A client's ticket does not help it once its certificate is revoked."""
    database, number, config, crl = (tmp_path / name for name in ("index", "number", "ca.conf", "crl.pem"))
    database.touch()
    number.write_text("01\n")
    own = f"database={database}\ncrlnumber={number}\ncrl_extensions=list\ndefault_md=sha256\ndefault_crl_days=2\n"
    config.write_text(f"[ca]\ndefault_ca=own\n[own]\n{own}[list]\nauthorityKeyIdentifier=keyid:always\n")

    def authority(*arguments):
        ca = ["openssl", "ca", "-config", config, "-cert", certificates() / "ca.pem", "-keyfile", certificates() / "ca.key"]
        subprocess.run([*ca, *arguments], check=True, capture_output=True, timeout=DEADLINE)

    authority("-gencrl", "-out", crl)
    options = {"certfile": str(certificates() / "server.pem"), "keyfile": str(certificates() / "server.key"), "verify": "verify_peer"}
    tls = Tls(start, options | {"cacertfile": str(certificates() / "ca.pem"), "crlfiles": str(crl)})
    session = str(tmp_path / "session")
    shown = ["-cert", str(certificates() / "client.pem"), "-key", str(certificates() / "client.key")]
    said, text = tls.s_client(*shown, "-sess_out", session)
    assert ACCEPTED in said, text
    said, text = tls.s_client(*shown, "-sess_in", session)
    assert ACCEPTED in said and "\nReused, " in text, text
    authority("-revoke", certificates() / "client.pem")
    # The broker must not read a half-written file.
    authority("-gencrl", "-out", tmp_path / "new")
    (tmp_path / "new").replace(crl)
    tls.broker.process.send_signal(1)

    def is_refused():
        said, text = tls.s_client(*shown, "-sess_in", session)
        return ACCEPTED not in said and "certificate revoked" in text

    until(is_refused, "the revoked certificate is refused")


def is_listening(port) -> bool:
    """Checks without connecting, which a server could count as a request."""
    rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
    return any(row[1].endswith(f":{port:04X}") and row[3] == "0A" for row in rows)


def test_ocsp_responses_are_fetched_and_given_to_clients(start, tmp_path):
    """`openssl ocsp` is the authority's responder, and is asked once."""
    own, authority = certificates() / "server.pem", certificates() / "ca.pem"
    serial = subprocess.run(["openssl", "x509", "-serial", "-noout", "-in", own], check=True, capture_output=True, text=True).stdout.strip().split("=")[1]
    chain, index, port = tmp_path / "chain.pem", tmp_path / "index", free_port()
    chain.write_text(own.read_text() + authority.read_text())
    index.write_text(f"V\t21000101000000Z\t\t{serial}\tunknown\t/CN=localhost\n")
    command = ["openssl", "ocsp", "-index", index, "-port", str(port), "-CA", authority, "-rsigner", authority, "-rkey", certificates() / "ca.key", "-ndays", "2", "-nrequest", "1"]
    responder = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        until(lambda: is_listening(port), "the responder listens", pause=0.1)
        options = {"certfile": str(chain), "keyfile": str(certificates() / "server.key"), "ocsp_responder": f"http://{HOST}:{port}"}
        tls = Tls(start, options)
        fetched = until(lambda: list((tls.broker.folder / "data" / "ocsp").glob("*.der")), "a response is fetched", 30)
        assert responder.wait(DEADLINE) == 0 and len(fetched) == 1
        # Sooner than by itself.
        tls.broker.process.send_signal(1)
        until(lambda: "OCSP Response Status: successful" in tls.s_client("-status", "-tls1_3")[1], "clients get it")
        _, text = tls.s_client("-status", "-tls1_2")
        assert "Cert Status: good" in text, text
    finally:
        responder.kill()
        responder.wait()


def test_a_responder_that_is_not_there_costs_nobody_anything(start, tmp_path):
    chain = tmp_path / "chain.pem"
    chain.write_text((certificates() / "server.pem").read_text() + (certificates() / "ca.pem").read_text())
    tls = Tls(start, {"certfile": str(chain), "keyfile": str(certificates() / "server.key"), "ocsp_responder": f"http://{HOST}:{free_port()}"})
    tls.broker.expect_log("Could not fetch an OCSP response")
    said, text = tls.s_client("-status")
    assert ACCEPTED in said and "OCSP response: no response sent" in text, text


def test_revocation_lists_are_fetched_from_where_certificates_name_them(start, tmp_path):
    """A client is refused until its list is there, and a revoked one also then."""
    ca = ["-CA", certificates() / "ca.pem", "-CAkey", certificates() / "ca.key"]
    database, config, port = tmp_path / "index", tmp_path / "ca.conf", free_port()
    config.write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={database}\ncrlnumber={tmp_path}/number\ncrl_extensions=list\ndefault_md=sha256\ndefault_crl_days=2\n[list]\nauthorityKeyIdentifier=keyid:always\n")
    (tmp_path / "number").write_text("01\n")
    (tmp_path / "extensions").write_text(f"crlDistributionPoints=URI:http://{HOST}:{port}/list.crl\nextendedKeyUsage=clientAuth\n")

    def openssl(*arguments):
        subprocess.run(["openssl", *arguments], check=True, capture_output=True, timeout=DEADLINE)

    def client(name, serial):
        key, request, certificate = (tmp_path / f"{name}.{kind}" for kind in ("key", "csr", "pem"))
        openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-out", request, "-subj", f"/CN={name}")
        openssl("x509", "-req", "-in", request, *ca, "-set_serial", serial, "-days", "2", "-extfile", tmp_path / "extensions", "-out", certificate)
        return ["-cert", str(certificate), "-key", str(key)]

    good, revoked = client("good", "4097"), client("revoked", "4098")
    database.write_text("R\t21000101000000Z\t240101000000Z\t1002\tunknown\t/CN=revoked\n")
    openssl("ca", "-config", config, "-cert", certificates() / "ca.pem", "-keyfile", certificates() / "ca.key", "-gencrl", "-out", tmp_path / "list.crl")
    options = {"certfile": str(certificates() / "server.pem"), "keyfile": str(certificates() / "server.key"), "verify": "verify_peer"}
    tls = Tls(start, options | {"cacertfile": str(certificates() / "ca.pem"), "enable_crl_check": True})
    server = subprocess.Popen([sys.executable, "-m", "http.server", "-b", HOST, "-d", tmp_path, str(port)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        until(lambda: is_listening(port), "the server listens", 30, 0.1)
        assert ACCEPTED not in tls.s_client(*good)[0]
        until(lambda: list((tls.broker.folder / "data" / "crl").glob("*/*.crl")), "the list is fetched", 90)
    finally:
        server.kill()
        server.wait()
    # Sooner than by itself.
    tls.broker.process.send_signal(1)
    until(lambda: ACCEPTED in tls.s_client(*good)[0], "the client comes in")
    said, text = tls.s_client(*revoked)
    assert ACCEPTED not in said and "certificate revoked" in text, text


def test_secrets_are_written_for_who_reads_recorded_traffic(start, tmp_path):
    """As `openssl s_client` knows them."""
    file, own = tmp_path / "secrets", tmp_path / "own"
    options = {"certfile": str(certificates() / "server.pem"), "keyfile": str(certificates() / "server.key"), "sslkeylogfile": str(file)}
    tls = Tls(start, options)
    tls.broker.expect_log("TLS key logging is enabled")
    tls.s_client("-keylogfile", str(own))

    def lines(path):
        return {line for line in path.read_text().splitlines() if line and not line.startswith("#")} if path.exists() else set()

    until(lambda: lines(file) >= lines(own), "secrets are written", 30)
    assert lines(file) == lines(own) and len(lines(own)) == 5
    assert file.stat().st_mode & 0o777 == 0o600


def test_a_key_with_a_password(start, tmp_path):
    key, password = tmp_path / "server.key", tmp_path / "password"
    password.write_text("open, sesame\n")
    command = ["openssl", "pkey", "-aes256", "-passout", f"file:{password}", "-in", certificates() / "server.key", "-out", key]
    subprocess.run(command, check=True, capture_output=True, timeout=DEADLINE)
    assert "ENCRYPTED" in key.read_text()
    tls = Tls(start, {"certfile": str(certificates() / "server.pem"), "keyfile": str(key), "password_file": str(password)})
    said, text = tls.s_client()
    assert ACCEPTED in said, text
    assert "encrypted by the broker; the kernel" in run(tls.broker, "status")
    assert "sesame" not in tls.broker.log() + tls.broker.ask("GET", "/api/v5/configs")


def psk(start, tmp_path, more=None) -> Tls:
    (tmp_path / "keys").write_text(f"# devices\nsensor 7:{KEY}\n")
    return Tls(start, {"psk_file": str(tmp_path / "keys")}, more)


@pytest.mark.parametrize("version, option, suite", [("-tls1_2", "-cipher", suite) for suite in PSK12] + [("-tls1_3", "-ciphersuites", suite) for suite in PSK13])
def test_shared_keys(start, tmp_path, version, option, suite):
    tls = psk(start, tmp_path)
    said, text = tls.s_client(version, option, suite, "-psk_identity", "sensor 7", "-psk", KEY)
    assert ACCEPTED in said and f"Cipher is {suite}" in text, text
    for identity, key in [("sensor 7", OTHER_KEY), ("nobody", KEY)]:
        said, text = tls.s_client(version, option, suite, "-psk_identity", identity, "-psk", key)
        assert ACCEPTED not in said and "alert" in text, text
    said, text = tls.s_client(version)
    assert ACCEPTED not in said, text


def test_mosquitto_clients_with_shared_keys(start, tmp_path):
    """The identity is the name of the client; a new file holds for new connections."""
    names = {f"listeners.ssl.default.{key}": value for key, value in {"peer_cert_as_username": "cn", "mountpoint": "of/${username}/"}.items()}
    tls = psk(start, tmp_path, names)
    observer = tls.tcp_client()
    observer.subscribe(("of/#", 0))

    def publish(key, message) -> int:
        command = ["mosquitto_pub", "-h", HOST, "-p", str(tls.port), "--psk-identity", "sensor 7", "--psk", key, "-t", "state", "-m", message]
        return subprocess.run(command, capture_output=True, timeout=DEADLINE).returncode

    assert publish(KEY, "on") == 0
    message = observer.message()
    assert (message.topic, message.payload) == ("of/sensor 7/state", b"on")
    assert publish(OTHER_KEY, "forged") != 0
    (tmp_path / "new").write_text(f"sensor 7:{OTHER_KEY}\n")
    (tmp_path / "new").replace(tmp_path / "keys")
    tls.broker.process.send_signal(1)
    until(lambda: publish(OTHER_KEY, "off") == 0, "the new key holds")
    assert observer.message().payload == b"off"
    assert publish(KEY, "late") != 0


def test_slow_and_half_open_handshakes_end(start, at_most):
    """A client that says nothing, half a hello, or a byte now and then is cut off; others do not notice."""
    tls = Tls(start, more={"mqtt.idle_timeout": "2s"})
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = transports.tls().wrap_bio(incoming, outgoing, server_hostname="localhost")
    with pytest.raises(ssl.SSLWantReadError):
        client.do_handshake()
    hello = outgoing.read()
    silent, half, answered, slow = [socket.create_connection((HOST, tls.port), DEADLINE) for _ in range(4)]
    half.sendall(hello[: len(hello) // 2])
    # Answered, and then nothing more comes from the client.
    answered.sendall(hello)
    assert answered.recv(1 << 16)[:1] == b"\x16"
    start_s = time.monotonic()
    for at in range(len(hello)):
        try:
            slow.sendall(hello[at : at + 1])
        except ConnectionError:
            break
        slow.settimeout(0.05)
        try:
            if slow.recv(100) == b"":
                break
        except TimeoutError:
            continue
        except ConnectionError:
            break
    else:
        pytest.fail("a slow client has sent its whole hello")
    assert time.monotonic() - start_s < at_most(10), "a slow client is not cut off"
    for each in (silent, half, answered):
        each.settimeout(DEADLINE)
        while each.recv(1 << 16):
            pass
    with tls.dial() as other:
        other.sendall(wire.connect(wire.V311, "another"))
        assert other.recv(4) == b"\x20\x02\0\0"


@pytest.mark.parametrize(
    "record, alert",
    [
        (b"\x16\x03\x01\xff\xff", 22),
        (b"\x16\x03\x01\x40\x01", 22),
        (b"\x16\x03\x01\0\0", None),
        (b"\x17\x03\x03\0\x20" + bytes(32), None),
        (b"\x80\x2e\x01\0\x02", None),
    ],
    ids=["65535", "16385", "empty", "text", "sslv2"],
)
def test_records_that_cannot_be_end_a_handshake_at_once(tls, record, alert):
    with socket.create_connection((HOST, tls.port), DEADLINE) as plain:
        plain.sendall(record)
        said = b""
        try:
            while chunk := plain.recv(100):
                said += chunk
        except ConnectionError:
            pass
        assert said == b"" or (said[:1] == b"\x15" and said[5] == 2), said
        assert alert is None or said[6] == alert, said


def test_an_oversized_record_ends_a_connection(tls):
    with tls.dial() as client:
        client.sendall(wire.connect(wire.V311, "oversized"))
        assert client.recv(4) == b"\x20\x02\0\0"
        # Past the library: the socket itself.
        plain = socket.socket(fileno=os.dup(client.fileno()))
        plain.sendall(b"\x17\x03\x03\x41\x01")
        with pytest.raises(ssl.SSLError, match="(?i)record.overflow"):
            client.recv(1)
        plain.close()
