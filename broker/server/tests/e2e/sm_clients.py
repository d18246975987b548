"""Independent clients for SM cryptography, in place of an `ssl.SSLContext`: Tongsuo and OpenSSL 4."""

import ctypes
import os
import platform
import shutil
import socket
import ssl
import subprocess
from ctypes import c_char_p, c_int, c_long, c_void_p
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import pytest

from raw import DEADLINE

RFC8998 = "TLS_SM4_GCM_SM3"
SIGNER_ID = "distid:1234567812345678"
PEM, VERIFY_PEER, WANT_READ, ZERO_RETURN = 1, 1, 2, 6

# The result and argument types of the functions that are called.
FUNCTIONS = {
    "NTLS_client_method": [c_void_p],
    "TLS_client_method": [c_void_p],
    "SSL_CTX_new": [c_void_p, c_void_p],
    "SSL_CTX_free": [None, c_void_p],
    "SSL_CTX_enable_ntls": [None, c_void_p],
    "SSL_CTX_set_cipher_list": [c_int, c_void_p, c_char_p],
    "SSL_CTX_set_ciphersuites": [c_int, c_void_p, c_char_p],
    "SSL_CTX_set_verify": [None, c_void_p, c_int, c_void_p],
    "SSL_CTX_load_verify_locations": [c_int, c_void_p, c_char_p, c_char_p],
    "SSL_CTX_use_certificate_file": [c_int, c_void_p, c_char_p, c_int],
    "SSL_CTX_use_PrivateKey_file": [c_int, c_void_p, c_char_p, c_int],
    "SSL_CTX_use_sign_certificate_file": [c_int, c_void_p, c_char_p, c_int],
    "SSL_CTX_use_sign_PrivateKey_file": [c_int, c_void_p, c_char_p, c_int],
    "SSL_CTX_use_enc_certificate_file": [c_int, c_void_p, c_char_p, c_int],
    "SSL_CTX_use_enc_PrivateKey_file": [c_int, c_void_p, c_char_p, c_int],
    "SSL_new": [c_void_p, c_void_p],
    "SSL_free": [None, c_void_p],
    "SSL_set_bio": [None, c_void_p, c_void_p, c_void_p],
    "SSL_connect": [c_int, c_void_p],
    "SSL_read": [c_int, c_void_p, c_char_p, c_int],
    "SSL_write": [c_int, c_void_p, c_char_p, c_int],
    "SSL_get_error": [c_int, c_void_p, c_int],
    "BIO_s_mem": [c_void_p],
    "BIO_new": [c_void_p, c_void_p],
    "BIO_read": [c_int, c_void_p, c_char_p, c_int],
    "BIO_write": [c_int, c_void_p, c_char_p, c_int],
    "ERR_clear_error": [None],
    "ERR_get_error": [c_long],
    "ERR_error_string": [c_char_p, c_long, c_void_p],
}


@cache
def libssl():
    """The libssl inside the package `tongsuopy`, which has no Python interface for it."""
    if platform.machine() != "x86_64":
        pytest.skip("tongsuopy is installed on x86-64 only")
    path = Path(find_spec("tongsuopy").origin).parent / "backends" / "_tongsuo.abi3.so"
    # Its symbols have the names of those in Python's own OpenSSL.
    library = ctypes.CDLL(str(path), os.RTLD_LOCAL | os.RTLD_DEEPBIND)
    for name, (result, *arguments) in FUNCTIONS.items():
        function = getattr(library, name)
        function.restype, function.argtypes = result, arguments
    return library


def openssl4() -> str:
    """The program that `scripts/setup` has installed."""
    cache_home = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    program = Path(os.environ.get("TOOLS") or Path(cache_home) / "skein/tools") / "openssl/bin/openssl"
    if not program.exists() and not shutil.which("micromamba"):
        pytest.skip("there is no OpenSSL 4, and no micromamba to install it with")
    return str(program)


class Tongsuo:
    """A client of TLCP or RFC 8998. `identity` is the path of its files up to `-sign.pem`."""

    def __init__(self, suite, authority, identity=None):
        self.suite, self.authority, self.identity = suite, authority, identity

    def wrap_socket(self, plain, server_hostname):
        library, is_tlcp = libssl(), self.suite != RFC8998
        method = library.NTLS_client_method if is_tlcp else library.TLS_client_method
        context = library.SSL_CTX_new(method())
        if is_tlcp:
            library.SSL_CTX_enable_ntls(context)
            name = self.suite.replace("_", "-").replace("-SM4", "-SM2-SM4")
            assert library.SSL_CTX_set_cipher_list(context, name.encode())
        else:
            assert library.SSL_CTX_set_ciphersuites(context, RFC8998.encode())
        assert library.SSL_CTX_load_verify_locations(context, bytes(self.authority), None)
        library.SSL_CTX_set_verify(context, VERIFY_PEER, None)
        roles = {"sign": "sign_", "enc": "enc_"} if is_tlcp else {"sign": ""}
        for role, prefix in roles.items() if self.identity else ():
            for kind, suffix in (("certificate", "pem"), ("PrivateKey", "key")):
                use = getattr(library, f"SSL_CTX_use_{prefix}{kind}_file")
                assert use(context, f"{self.identity}-{role}.{suffix}".encode(), PEM)
        connection = TongsuoSocket(plain, library.SSL_new(context))
        library.SSL_CTX_free(context)
        try:
            connection.call(library.SSL_connect)
        except OSError:
            connection.close()
            raise
        return connection


class TongsuoSocket:
    """As much of a socket as a raw client uses."""

    def __init__(self, plain, connection):
        self.plain, self.connection, self.library = plain, connection, libssl()
        self.incoming = self.library.BIO_new(self.library.BIO_s_mem())
        self.outgoing = self.library.BIO_new(self.library.BIO_s_mem())
        self.library.SSL_set_bio(connection, self.incoming, self.outgoing)

    def call(self, function, *arguments) -> int:
        """Repeats a function of libssl until it has the bytes that it needs."""
        library, buffer = self.library, ctypes.create_string_buffer(1 << 16)
        while True:
            library.ERR_clear_error()
            result = function(self.connection, *arguments)
            error = library.SSL_get_error(self.connection, result)
            if error not in (0, WANT_READ, ZERO_RETURN):
                raise ssl.SSLError(library.ERR_error_string(library.ERR_get_error(), None).decode())
            while (size := library.BIO_read(self.outgoing, buffer, len(buffer))) > 0:
                self.plain.sendall(buffer.raw[:size])
            if error != WANT_READ:
                return max(result, 0)
            if not (received := self.plain.recv(1 << 16)):
                raise ConnectionResetError
            library.BIO_write(self.incoming, received, len(received))

    def sendall(self, data):
        assert self.call(self.library.SSL_write, bytes(data), len(data)) == len(data)

    def recv(self, size):
        buffer = ctypes.create_string_buffer(size)
        size = self.call(self.library.SSL_read, buffer, size)
        return buffer.raw[:size]

    def close(self):
        self.library.SSL_free(self.connection)
        self.connection = None
        self.plain.close()

    def __getattr__(self, name):
        return getattr(self.plain, name)


class OpenSsl:
    """A client of RFC 8998: `openssl s_client`, whose input and output are a socket."""

    def __init__(self, authority, identity=None, groups="curveSM2"):
        self.arguments = ["-ciphersuites", RFC8998, "-groups", groups, "-sigalgs", "sm2sig_sm3"]
        self.arguments += ["-CAfile", str(authority), "-verify_return_error"]
        if identity:
            self.arguments += ["-cert", f"{identity}-sign.pem", "-key", f"{identity}-sign.key"]

    def command(self, address, *more):
        target = ["-connect", "{}:{}".format(*address), "-nocommands"]
        return [openssl4(), "s_client", *target, *self.arguments, *more]

    def wrap_socket(self, plain, server_hostname):
        with plain:
            command = self.command(plain.getpeername(), "-quiet", "-no_ign_eof")
        own, other = socket.socketpair()
        with other:
            process = subprocess.Popen(command, stdin=other, stdout=other)
        own.settimeout(DEADLINE)
        return ProcessSocket(own, process)


class ProcessSocket:
    """A socket to a process that ends with it."""

    def __init__(self, plain, process):
        self.plain, self.process = plain, process

    def close(self):
        self.plain.close()
        self.process.kill()
        self.process.wait(DEADLINE)

    def __getattr__(self, name):
        return getattr(self.plain, name)
