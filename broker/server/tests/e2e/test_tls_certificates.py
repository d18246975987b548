"""Certificates and CRLs that fleets bring from other brokers, and CAs that redirect."""

import signal
import ssl
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from cryptography import x509

from broker import HOST, free_port, until
from raw import Closed, RawClient
from test_api import run
from test_tls import ACCEPTED, KEY, Tls
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.transports]

RSA = "-newkey rsa:2048"
P256 = "-newkey ec -pkeyopt ec_paramgen_curve:P-256"
P521 = "-newkey ec -pkeyopt ec_paramgen_curve:P-521"


class Authority:
    """A CA that uses `openssl` without extensions, which makes version 1 up to OpenSSL 3.1."""

    def __init__(self, folder, key, more=""):
        self.folder, self.key = folder, key
        self.openssl(f"req -x509 {key} -nodes -subj /CN=ca -keyout ca.key -out ca.pem {more}")
        (folder / "index").touch()
        own = "database=index\ndefault_md=sha256\ndefault_crl_days=2\n"
        (folder / "ca.conf").write_text(f"[ca]\ndefault_ca=own\n[own]\n{own}")

    def openssl(self, arguments):
        command = ["openssl", *arguments.split()]
        subprocess.run(command, cwd=self.folder, check=True, capture_output=True, timeout=60)

    def issue(self, name, more=""):
        self.openssl(f"req {self.key} -nodes -subj /CN={name} -keyout {name}.key -out csr")
        self.openssl(f"x509 -req -in csr -CA ca.pem -CAkey ca.key -days 90 -out {name}.pem {more}")
        return str(self.folder / f"{name}.pem"), str(self.folder / f"{name}.key")

    def ca(self, arguments):
        self.openssl(f"ca -config ca.conf -cert ca.pem -keyfile ca.key {arguments}")

    def options(self):
        certfile, keyfile = self.issue("localhost")
        trust = {"cacertfile": str(self.folder / "ca.pem"), "verify": "verify_peer"}
        return {"certfile": certfile, "keyfile": keyfile} | trust

    def context(self, files=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.folder / "ca.pem")
        if files:
            context.load_cert_chain(*files)
        return context


def connects(port, kind, context):
    try:
        with RawClient((HOST, port), kind=kind, context=context) as client:
            client.connect("device")
    except Closed, OSError, AssertionError:
        return False
    return True


def refusals(broker):
    return [line for line in broker.log().splitlines() if "client_certificate_refused" in line]


@pytest.mark.parametrize("kind, key", [("ssl", RSA), ("wss", RSA), ("ssl", P521), ("wss", P521)])
def test_version_1_and_p521_work_and_refusals_are_logged(start, tmp_path, kind, key):
    authority = Authority(tmp_path, key)
    good, revoked = authority.issue("good"), authority.issue("revoked")
    authority.ca("-gencrl -out old.crl")
    authority.ca("-revoke revoked.pem")
    authority.ca("-gencrl -out new.crl")
    lists = [str(tmp_path / "old.crl"), str(tmp_path / "new.crl")]
    options, port = authority.options() | {"crlfiles": lists}, free_port()
    path = f"listeners.{kind}.default"
    settings = {f"{path}.ssl_options.{name}": value for name, value in options.items()}
    broker = start(settings | {f"{path}.bind": f"{HOST}:{port}"})
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        for files in (good, revoked, None):
            context = authority.context(files)
            context.maximum_version = version
            assert connects(port, kind, context) == (files == good)
    until(lambda: len(refusals(broker)) == 4, "each refusal is logged once")
    serial = x509.load_pem_x509_certificate((tmp_path / "revoked.pem").read_bytes()).serial_number
    first, second = refusals(broker)[:2]
    for part in (f"{kind}:default", "it is revoked", "CN=revoked", "CN=ca", f"{serial:X}"):
        assert part in first
    assert "the client sent no certificate" in second


def test_the_command_line_reaches_an_api_with_such_a_certificate(idle, tmp_path):
    certfile, keyfile = Authority(tmp_path, P521).issue("localhost")
    idle.settings |= {"api.ssl_options.certfile": certfile, "api.ssl_options.keyfile": keyfile}
    config = str(idle.config_file())
    idle.spawn()
    until(lambda: idle.cli("status", "--config", config).returncode == 0, "the API answers")
    assert "tcp:default" in run(idle, "listeners")
    idle.stop()


@contextmanager
def serve(status, headers, body=b"", secure=False):
    """The URL of a server that gives one response to every request."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(status)
            for name, value in (headers | {"Content-Length": len(body)}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET

    with HTTPServer((HOST, 0), Handler) as server:
        if secure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates() / "server.pem", certificates() / "server.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"{'https' if secure else 'http'}://{HOST}:{server.server_port}/"
        finally:
            server.shutdown()


def test_a_crl_is_downloaded_through_a_redirect_to_https(start, tmp_path):
    authority, port = Authority(tmp_path, P256), free_port()
    authority.ca("-gencrl -out list.crl")
    options = authority.options() | {"enable_crl_check": True}
    settings = {f"listeners.ssl.default.ssl_options.{k}": v for k, v in options.items()}
    settings["listeners.ssl.default.bind"] = f"{HOST}:{port}"
    with (
        serve(200, {}, (tmp_path / "list.crl").read_bytes(), secure=True) as secure,
        serve(301, {"Location": secure}) as named,
    ):
        (tmp_path / "extensions").write_text(f"crlDistributionPoints=URI:{named}\n")
        context = authority.context(authority.issue("device", "-extfile extensions"))
        broker = start(settings, {"SSL_CERT_FILE": str(certificates() / "ca.pem")})
        assert not connects(port, "ssl", context)
        until(lambda: "crl_fetched" in broker.log(), "the CRL is downloaded", 90)
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: connects(port, "ssl", context), "the client is accepted")


def test_an_ocsp_responder_that_redirects_is_reported(start, tmp_path):
    chain = tmp_path / "chain.pem"
    chain.write_text("".join((certificates() / n).read_text() for n in ("server.pem", "ca.pem")))
    options = {"certfile": str(chain), "keyfile": str(certificates() / "server.key")}
    with serve(200, {}, secure=True) as secure, serve(301, {"Location": secure}) as responder:
        tls = Tls(start, options | {"ocsp_responder": responder})
        tls.broker.expect_log("ocsp_not_fetched")
        until(lambda: secure in tls.broker.log(), "the redirect is logged", 90)
    assert ACCEPTED in tls.s_client()[0]


@pytest.mark.parametrize(
    "form, encoding, key",
    [("hex", "utf-8-sig", KEY), ("hex", "utf-16", KEY), ("text", "utf-8", KEY.encode().hex())],
)
def test_psk_files_as_editors_and_emqx_write_them(start, tmp_path, form, encoding, key):
    (tmp_path / "keys").write_bytes(f"one:{KEY} \rtwo:{KEY}\r".encode(encoding))
    tls = Tls(start, {"psk_file": str(tmp_path / "keys"), "psk_format": form})
    for identity in ("one", "two"):
        said, text = tls.s_client("-psk_identity", identity, "-psk", key)
        assert ACCEPTED in said, text
