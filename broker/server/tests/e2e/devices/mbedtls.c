#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>
#include <psa/crypto.h>
#include <stdlib.h>
#include <sys/random.h>

#include "device.h"

static mbedtls_ssl_context ssl;

static int fill_random(void *unused, unsigned char *bytes, size_t size) {
    return getrandom(bytes, size, 0) != (ssize_t)size;
}

void device_open(int socket, int fragment, int suite) {
    static mbedtls_ssl_config config;
    static mbedtls_net_context network;
    static int suites[2];
    network.fd = socket;
    suites[0] = suite;
    psa_crypto_init();
    mbedtls_ssl_config_init(&config);
    mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT);
    mbedtls_ssl_conf_authmode(&config, MBEDTLS_SSL_VERIFY_NONE);
    mbedtls_ssl_conf_rng(&config, fill_random, NULL);
    mbedtls_ssl_conf_max_frag_len(&config, fragment);
    if (suite) mbedtls_ssl_conf_ciphersuites(&config, suites);
    mbedtls_ssl_init(&ssl);
    if (mbedtls_ssl_setup(&ssl, &config)) abort();
    mbedtls_ssl_set_bio(&ssl, &network, mbedtls_net_send, mbedtls_net_recv, NULL);
}

int device_write(const unsigned char *bytes, size_t size) { return mbedtls_ssl_write(&ssl, bytes, size); }

int device_read(unsigned char *bytes, size_t size) { return mbedtls_ssl_read(&ssl, bytes, size); }
