"""Which cipher suite a client of QUIC gets."""

import pytest
from aioquic.tls import CipherSuite

import quic
from test_quic import PATH, Listening

pytestmark = [pytest.mark.skein, pytest.mark.transports]

SHORT, LONG, CHACHA = CipherSuite.AES_128_GCM_SHA256, CipherSuite.AES_256_GCM_SHA384, CipherSuite.CHACHA20_POLY1305_SHA256


def chosen(listening, offered):
    connection = quic.Connection(listening.address, quic.configuration(cipher_suites=offered))
    connection.close()
    return connection.quic.tls.key_schedule.cipher_suite


def test_who_has_aes_gets_the_short_key_and_others_what_they_want(start):
    listening = Listening(start)
    assert chosen(listening, [LONG, CHACHA, SHORT]) == SHORT
    assert chosen(listening, [LONG, CHACHA]) == LONG
    assert chosen(listening, [CHACHA, SHORT, LONG]) == CHACHA


def test_an_order_in_the_configuration_holds_for_all(start):
    order = ["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"]
    listening = Listening(start, {f"{PATH}.ssl_options.ciphers": order})
    assert chosen(listening, [SHORT, LONG]) == LONG
    assert chosen(listening, [CHACHA, LONG]) == LONG
