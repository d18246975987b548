"""TLS for small devices and old modems, with clients on Mbed TLS, wolfSSL, BearSSL and OpenSSL."""

import select
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

import quic
import transports
import wire
from bridges import ok
from broker import HOST, free_port, until
from raw import DEADLINE, Closed, RawClient
from test_gateway_datagrams import Dtls, connect, serve
from test_quic import Listening
from test_tls import ACCEPTED, KEY, Tls, psk
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.transports]

SOURCES = Path(__file__).parent / "devices"
LIBRARIES = {
    "mbedtls": ["-lmbedtls", "-lmbedx509", "-lmbedcrypto"],
    "wolfssl": ["-lwolfssl"],
    "bearssl": ["-I/usr/include/bearssl", "-lbearssl"],
}
MODERN = ["TLS_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"]
LEGACY = [
    *(
        f"ECDHE-{key}-AES{rest}"
        for key in ("ECDSA", "RSA")
        for rest in ("128-SHA256", "256-SHA384", "128-SHA", "256-SHA")
    ),
    *(f"AES{rest}" for rest in ("128-GCM-SHA256", "256-GCM-SHA384", "128-SHA256", "256-SHA256", "128-SHA", "256-SHA")),
]
ECDHE_GCM, ECDHE_CBC, RSA_CBC = 0xC02F, 0xC027, 0x002F
MODEM = ["-tls1_2", "-cipher", "AES128-SHA:@SECLEVEL=0"]
EC = ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
LEAF = ["-addext", "basicConstraints=critical,CA:FALSE"]
HANDSHAKE = 22
# The IV, MAC and padding of a CBC record.
OVERHEAD_MAX = 64
PAYLOAD = b"x" * 3000
SUBSCRIBE = wire.connect(wire.V311, "device") + b"\x82\x06\0\1\0\1t\0"
ANSWER = b"\x20\2\0\0\x90\3\0\1\0\x31\xbb\x17\0\1t" + PAYLOAD


def openssl(*arguments):
    subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True, timeout=60)


def certificate(stem, name, *more, key=EC):
    """Self-signed and CA:TRUE, unless `more` says otherwise."""
    files = {"certfile": f"{stem}.pem", "keyfile": f"{stem}.key"}
    output = ["-keyout", files["keyfile"], "-out", files["certfile"]]
    openssl("req", "-x509", "-nodes", "-days", 99, "-newkey", *key, "-subj", f"/CN={name}", *output, *more)
    return files


def shown(files):
    return ["-cert", files["certfile"], "-key", files["keyfile"]]


@pytest.fixture(scope="module")
def rsa(tmp_path_factory):
    stem = tmp_path_factory.mktemp("rsa") / "server"
    return certificate(stem, "localhost", "-addext", "subjectAltName=DNS:localhost", key=["rsa:2048"])


@contextmanager
def recorded(tls):
    """Relays one connection to `tls.port`. Afterwards the list has the type and length of the broker's records."""

    def relay():
        seen = b""
        with server.accept()[0] as near, socket.create_connection((HOST, port)) as far, suppress(ConnectionError):
            while data := (source := select.select([far, near], [], [], DEADLINE)[0][0]).recv(65536):
                seen += data if source is far else b""
                (near if source is far else far).sendall(data)
        return seen

    records, port = [], tls.port
    with socket.create_server((HOST, 0)) as server, ThreadPoolExecutor() as pool:
        server.settimeout(DEADLINE)
        tls.port, relayed = server.getsockname()[1], pool.submit(relay)
        yield records
    tls.port, seen = port, relayed.result()
    while seen:
        records.append((seen[0], int.from_bytes(seen[3:5], "big")))
        seen = seen[5 + records[-1][1] :]


@pytest.mark.parametrize("library", LIBRARIES)
def test_embedded_libraries_connect_and_get_the_records_that_they_ask_for(start, tmp_path, rsa, library):
    if not Path("/usr/include", library).is_dir():
        pytest.skip(f"lib{library}-dev is not installed")
    program = tmp_path / library
    subprocess.run(["cc", "-o", program, SOURCES / "main.c", SOURCES / f"{library}.c", *LIBRARIES[library]], check=True)
    default, lenient = Tls(start, rsa), Tls(start, rsa | {"ciphers": ",".join(MODERN + LEGACY)})
    # Debian builds wolfSSL without RSA key exchange.
    old = [ECDHE_CBC] if library == "wolfssl" else [ECDHE_CBC, RSA_CBC]

    def run(tls, fragment, suite):
        with recorded(tls) as records, socket.create_connection((HOST, tls.port)) as plain:
            command = list(map(str, [program, plain.fileno(), fragment, suite, len(ANSWER)]))
            ran = subprocess.run(
                command, input=SUBSCRIBE, capture_output=True, pass_fds=[plain.fileno()], timeout=60, check=False
            )
        return ran, records

    for tls, suites in [(default, [0, ECDHE_GCM]), (lenient, old)]:
        tls.tcp_client().publish("t", PAYLOAD, qos=1, retain=True)
        for suite, fragment in [(suite, fragment) for suite in suites for fragment in (0, 1, 2)]:
            ran, records = run(tls, fragment, suite)
            assert ran.stdout == ANSWER, (suite, fragment, ran.stderr)
            # Mbed TLS cannot read a certificate that spans records.
            largest = max(size for kind, size in records if (library, kind) != ("mbedtls", HANDSHAKE))
            assert largest <= (256 << fragment) + OVERHEAD_MAX if fragment else largest > len(PAYLOAD)
    for suite in old:
        assert run(default, 0, suite)[0].returncode == 1


@pytest.mark.variant
@pytest.mark.parametrize("version", ["-tls1_2", "-tls1_3"])
def test_the_fragment_length_holds_after_resumption_and_with_pre_shared_keys(start, tmp_path, rsa, version):
    session, certified = str(tmp_path / "session"), Tls(start, rsa, shards=1)
    keyed = psk(start, tmp_path, {"node.shards": 1})
    for tls, arguments, sign in [
        (certified, ["-sess_out", session], "\nNew, "),
        (certified, ["-sess_in", session], "\nReused, "),
        (keyed, ["-psk_identity", "sensor 7", "-psk", KEY], "Cipher is "),
    ]:
        tls.tcp_client().publish("t", PAYLOAD, qos=1, retain=True)
        with recorded(tls) as records:
            said, text = tls.s_client(version, "-maxfraglen", "512", *arguments, packets=SUBSCRIBE)
        assert PAYLOAD in said and sign in text, text
        assert max(size for _, size in records) <= 512 + 24


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_record_size_limit_holds_in_the_handshake(start, rsa, version):
    """None of the libraries sends that extension, so it takes the place of another in OpenSSL's hello."""
    tls, context, outgoing = Tls(start, rsa), transports.tls(), ssl.MemoryBIO()
    context.maximum_version = version
    context.set_ecdh_curve("prime256v1")
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="a").do_handshake()
    hello = outgoing.read().replace(b"\0\0\0\6\0\4\0\0\1a", b"\0\x1c\0\2\0\x40\x7a\x7a\0\0")
    with recorded(tls) as records, socket.create_connection((HOST, tls.port), DEADLINE) as plain:
        plain.sendall(hello)
        assert plain.recv(65536)
    assert len(records) > 15 and max(size for _, size in records) <= 64 + 16


def test_legacy_suites_serve_only_clients_that_have_nothing_better(start, tmp_path, rsa):
    others = [
        certificate(tmp_path / name, name, "-addext", f"subjectAltName=DNS:{name}") for name in ("localhost", "other")
    ]
    tls = Tls(start, rsa | {"ciphers": ",".join(LEGACY + MODERN), "sni": others})
    for suite in LEGACY:
        said, text = tls.s_client("-tls1_2", "-cipher", suite, "-alpn", "mqtt")
        assert ACCEPTED in said and f"Cipher is {suite}\n" in text and "CN=localhost" in text.replace(" ", ""), text
    assert f"Cipher is {MODERN[0]}" in tls.s_client()[1]
    assert f"Cipher is {MODERN[1]}" in tls.s_client("-tls1_2", "-cipher", f"AES128-SHA:{MODERN[1]}")[1]
    assert "CN=other" in tls.s_client("-tls1_2", "-cipher", LEGACY[0], "-servername", "OTHER")[1].replace(" ", "")
    for wrong in (
        [*MODEM, "-alpn", "h2"],
        [*MODEM, "-servername", "not a name"],
        [*MODEM, "-servername", "other"],
        ["-tls1_1", *MODEM[1:]],
    ):
        said, text = tls.s_client(*wrong)
        assert ACCEPTED not in said and "alert" in text, text


@pytest.mark.core
@pytest.mark.parametrize("kind", ["ssl", "wss"])
def test_a_listener_with_one_legacy_suite_carries_large_messages_and_no_other_suite(start, kind):
    port, suite = free_port(), "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"
    path = f"listeners.{kind}.default.ssl_options"
    own = {f"{path}.versions": "tlsv1.2", f"{path}.ciphers": suite, "node.shards": 3}
    broker, context = start(transports.settings(kind, port) | own), transports.tls()
    context.set_ciphers("ECDHE")
    for name in "abcd":
        with RawClient((HOST, port), kind=kind, context=context) as client:
            client.connect(name)
            client.subscribe((name, 0))
            client.publish(name, PAYLOAD * 100)
            assert client.message().payload == PAYLOAD * 100
            assert ok(broker, "GET", f"/clients/{name}")["tls_cipher"] == suite
    context.set_ciphers("ECDHE+AESGCM:ECDHE-ECDSA-AES128-SHA")
    with pytest.raises(ssl.SSLError):
        RawClient((HOST, port), kind=kind, context=context)


def test_client_certificates_are_checked_alike_with_legacy_suites(start, tmp_path, rsa):
    ca, key = certificates() / "ca.pem", certificates() / "ca.key"
    issued = ["-CA", ca, "-CAkey", key, "-addext", "basicConstraints=CA:FALSE"]
    good = certificate(tmp_path / "good", "good", *issued)
    bad = [
        certificate(tmp_path / "revoked", "revoked", *issued, "-set_serial", 0x1002),
        certificate(tmp_path / "weak", "weak", *issued, key=["rsa:1024"]),
        certificate(tmp_path / "curve", "curve", *issued, key=["ec", "-pkeyopt", "ec_paramgen_curve:P-192"]),
        certificate(tmp_path / "server", "server", *issued, "-addext", "extendedKeyUsage=serverAuth"),
        certificate(tmp_path / "stranger", "good"),
    ]
    index, config, crl = (tmp_path / name for name in ("index", "ca.conf", "crl.pem"))
    index.write_text("R\t21000101000000Z\t240101000000Z\t1002\tunknown\t/CN=revoked\n")
    config.write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={index}\ndefault_md=sha256\ndefault_crl_days=99\n")
    openssl("ca", "-config", config, "-cert", ca, "-keyfile", key, "-gencrl", "-out", crl)
    options = {"verify": "verify_peer", "cacertfile": str(ca), "crlfiles": str(crl)}
    names = {"listeners.ssl.default.peer_cert_as_clientid": "cn"}
    tls = Tls(start, rsa | options | {"ciphers": ",".join(MODERN + LEGACY)}, names)
    for suite in (MODEM, ["-tls1_2", "-cipher", f"{MODERN[1]}:@SECLEVEL=0"]):
        said, text = tls.s_client(*suite, *shown(good))
        assert ACCEPTED in said, text
        for arguments in [[], *map(shown, bad)]:
            said, text = tls.s_client(*suite, *arguments)
            assert ACCEPTED not in said and "alert" in text, (arguments, text)
    tls.s_client(*MODEM, *shown(good), packets=wire.connect(wire.V311, "any", clean=False))
    assert ok(tls.broker, "GET", "/clients/good"), "the certificate names the session"


def test_the_refusal_of_a_valid_certificate_names_the_missing_setting(start, tmp_path, rsa):
    device = certificate(tmp_path / "device", "device")
    tls = Tls(
        start,
        rsa | {"verify": "verify_peer", "cacertfile": device["certfile"]},
        {"authentication": [{"backend": "built_in_database"}]},
    )
    for client, login in [("anonymous", {}), ("named", {"user": "device"})]:
        tls.s_client(*shown(device), packets=wire.connect(wire.V311, client, **login))

    def reasons():
        return {it["clientid"]: it["reason"] for it in ok(tls.broker, "GET", "/audit?kind=denial")["data"]}

    until(lambda: {"anonymous", "named"} <= set(reasons()), "both denials are audited", 60)
    assert all("peer_cert_as_username" in reasons()[client] for client in ("anonymous", "named"))


def test_only_listed_self_signed_certificates_are_accepted(start, tmp_path, rsa):
    first, second, stranger, expired = (certificate(tmp_path / name, "device") for name in "abcd")
    leaf = certificate(tmp_path / "leaf", "device", "-addext", "basicConstraints=CA:FALSE")
    server = certificate(tmp_path / "server", "device", "-addext", "extendedKeyUsage=serverAuth")
    child = certificate(tmp_path / "child", "device", "-CA", first["certfile"], "-CAkey", first["keyfile"])
    openssl("x509", "-in", expired["certfile"], "-key", expired["keyfile"], "-days", -1, "-out", tmp_path / "old")
    (tmp_path / "old").replace(expired["certfile"])
    listed = tmp_path / "listed.pem"
    listed.write_text("".join(Path(it["certfile"]).read_text() for it in (first, second, leaf, server, expired)))
    tls = Tls(start, rsa | {"verify": "verify_peer", "cacertfile": str(listed), "ciphers": ",".join(MODERN + LEGACY)})
    for version in (["-tls1_3"], ["-tls1_2"], MODEM):
        for files in (first, second, leaf, stranger, expired, server, child):
            said, text = tls.s_client(*version, *shown(files))
            assert (ACCEPTED in said) == (files in (first, second, leaf)), (files, text)


def test_a_ca_without_basic_constraints_issues_and_is_not_named(start, tmp_path, rsa):
    bare = ["-config", "/dev/null", "-addext", "subjectKeyIdentifier=hash"]
    ca, listed = certificate(tmp_path / "ca", "home-made", *bare), tmp_path / "listed"
    device = certificate(tmp_path / "device", "device", "-CA", ca["certfile"], "-CAkey", ca["keyfile"], *LEAF)
    listed.write_text(Path(ca["certfile"]).read_text() + (certificates() / "ca.pem").read_text())
    tls = Tls(start, rsa | {"verify": "verify_peer", "cacertfile": str(listed), "ciphers": ",".join(MODERN + LEGACY)})
    for version in (["-tls1_3"], ["-tls1_2"], MODEM):
        said, text = tls.s_client(*version, *shown(device))
        assert ACCEPTED in said, text
        assert "No client certificate CA names" in text


@pytest.mark.parametrize("is_ca_listed", [True, False])
def test_a_listed_device_of_a_ca_needs_that_ca_and_issues_nothing(start, tmp_path, rsa, is_ca_listed):
    def issue(by, stem, name, key=EC):
        return certificate(tmp_path / stem, name, "-CA", by["certfile"], "-CAkey", by["keyfile"], *LEAF, key=key)

    ca, listed = certificate(tmp_path / "ca", "ca"), tmp_path / "listed"
    # Two have the name of their CA, and so look self-signed.
    devices = [issue(ca, "a", "device"), issue(ca, "b", "ca"), issue(ca, "c", "ca", ["rsa:2048"])]
    listed.write_text("".join(Path(it["certfile"]).read_text() for it in devices + [ca] * is_ca_listed))
    tls = Tls(start, rsa | {"verify": "verify_peer", "cacertfile": str(listed)})
    assert [ACCEPTED in tls.s_client(*shown(it))[0] for it in devices] == [is_ca_listed] * 3
    assert not any(ACCEPTED in tls.s_client(*shown(issue(it, "child", "child")))[0] for it in devices)


def copies(files, count):
    """Certificates like that of `meter-00000` with other names, for devices that never connect."""
    der = ssl.PEM_cert_to_DER_cert(Path(files["certfile"]).read_text())
    return "".join(ssl.DER_cert_to_PEM_cert(der.replace(b"meter-00000", b"meter-%05d" % n)) for n in range(count))


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    """Options that trust a CA and 10,000 devices, and certificates with whether they are accepted."""
    folder = tmp_path_factory.mktemp("fleet")
    device, stranger, expired, version1 = (certificate(folder / name, "meter-00000", *LEAF) for name in "abcd")
    issuer = ["-CA", device["certfile"], "-CAkey", device["keyfile"]]
    issued = certificate(folder / "issued", "meter-00001", *issuer, *LEAF)
    openssl("req", "-new", "-key", version1["keyfile"], "-subj", "/CN=meter-00001", "-out", folder / "csr")
    openssl("x509", "-req", "-in", folder / "csr", *issuer, "-set_serial", 1, "-out", version1["certfile"])
    openssl("x509", "-in", expired["certfile"], "-key", expired["keyfile"], "-days", -1, "-out", folder / "old")
    old = (folder / "old").replace(expired["certfile"]).read_text()
    (folder / "listed").write_text(copies(device, 10_000) + old + (certificates() / "ca.pem").read_text())
    of_ca = {"certfile": str(certificates() / "client.pem"), "keyfile": str(certificates() / "client.key")}
    cases = [(device, True), (of_ca, True), *((files, False) for files in (issued, version1, stranger, expired))]
    return {"verify": "verify_peer", "cacertfile": str(folder / "listed")}, cases


def test_listed_devices_vouch_only_for_themselves_and_are_not_named(start, rsa, fleet):
    options, cases = fleet
    tls = Tls(start, rsa | options | {"ciphers": ",".join(MODERN + LEGACY)})
    for version in (["-tls1_3"], ["-tls1_2"], MODEM):
        for files, is_accepted in cases:
            said, text = tls.s_client(*version, *shown(files))
            assert (ACCEPTED in said) == is_accepted and "No client certificate CA names" in text, (files, text)


@pytest.mark.variant
@pytest.mark.parametrize("kind", ["wss", "quic", "dtls"])
def test_listed_devices_vouch_only_for_themselves_on_every_transport(start, rsa, fleet, kind):
    (options, cases), port = fleet, free_port()
    keys = {f"listeners.{kind}.default.ssl_options.{key}": value for key, value in options.items()}
    if kind == "dtls":
        _, port = serve(start, kind, {f"dtls_options.{key}": value for key, value in (rsa | options).items()})
    elif kind == "quic":
        listening = Listening(start, keys)
    else:
        start(transports.settings(kind, port) | keys)

    def connects(files):
        if kind == "dtls":
            with Dtls(port, *shown(files)) as device:
                return device.ask(connect("c")) != b""
        context = quic.configuration() if kind == "quic" else transports.tls()
        context.load_cert_chain(**files)
        with suppress(ssl.SSLError, ConnectionError, Closed):
            if kind == "quic":
                listening.client("c", settings=context)
            else:
                with RawClient((HOST, port), kind=kind, context=context) as client:
                    client.connect("c")
            return True
        return False

    assert [(files, connects(files)) for files, _ in cases] == cases


@pytest.mark.parametrize("count, named", [(3, 3), (10_000, 0)])
def test_the_ca_names_in_a_handshake_are_bounded(start, tmp_path, rsa, count, named):
    device, listed = certificate(tmp_path / "device", "meter-00000"), tmp_path / "listed"
    listed.write_text(copies(device, count))
    tls = Tls(start, rsa | {"verify": "verify_peer", "cacertfile": str(listed), "ciphers": ",".join(MODERN + LEGACY)})
    for version in (["-tls1_3"], ["-tls1_2"], MODEM):
        said, text = tls.s_client(*version, *shown(device))
        assert ACCEPTED in said and text.count("meter-") == named, text


def test_a_listed_device_needs_a_crl_that_does_not_revoke_it(start, tmp_path, rsa):
    good, revoked, uncovered = (certificate(tmp_path / str(n), n, *LEAF, "-set_serial", n) for n in (1, 2, 3))
    index, config, listed = (tmp_path / name for name in ("index", "ca.conf", "listed"))
    index.write_text("R\t21000101000000Z\t240101000000Z\t02\tunknown\t/CN=2\n")
    config.write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={index}\ndefault_md=sha256\ndefault_crl_days=99\n")
    crls = {f"{files['certfile']}.crl": files for files in (good, revoked)}
    for crl, files in crls.items():
        openssl(
            "ca", "-config", config, "-cert", files["certfile"], "-keyfile", files["keyfile"], "-gencrl", "-out", crl
        )
    listed.write_text("".join(Path(it["certfile"]).read_text() for it in (good, revoked, uncovered)))
    tls = Tls(start, rsa | {"verify": "verify_peer", "cacertfile": str(listed), "crlfiles": ",".join(crls)})
    assert [ACCEPTED in tls.s_client(*shown(it))[0] for it in (good, revoked, uncovered)] == [True, False, False]


def test_a_version_1_certificate_is_verified_through_a_listed_or_a_sent_intermediate(start, tmp_path, rsa):
    root, device = certificate(tmp_path / "root", "meter-00000"), certificate(tmp_path / "device", "device")
    issuer = ["-CA", root["certfile"], "-CAkey", root["keyfile"]]
    listed, sent = (certificate(tmp_path / name, name, *issuer) for name in ("listed", "sent"))
    (tmp_path / "bundle").write_text(copies(root, 100) + Path(listed["certfile"]).read_text())
    tls = Tls(start, rsa | {"verify": "verify_peer", "cacertfile": str(tmp_path / "bundle")})
    openssl("req", "-new", "-key", device["keyfile"], "-subj", "/CN=device", "-out", tmp_path / "csr")
    for ca, chain, is_accepted in [
        (listed, [], True),
        (sent, ["-cert_chain", sent["certfile"]], True),
        (sent, [], False),
    ]:
        issuer = ["-CA", ca["certfile"], "-CAkey", ca["keyfile"], "-set_serial", 1]
        openssl("x509", "-req", "-in", tmp_path / "csr", *issuer, "-out", device["certfile"])
        said, text = tls.s_client(*shown(device), *chain)
        assert (ACCEPTED in said) == is_accepted, text
