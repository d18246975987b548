#include <wolfssl/options.h>

#include <stdlib.h>
#include <wolfssl/ssl.h>

#include "device.h"

static WOLFSSL *ssl;

void device_open(int socket, int fragment, int suite) {
    wolfSSL_Init();
    WOLFSSL_CTX *context = wolfSSL_CTX_new(suite ? wolfTLSv1_2_client_method() : wolfSSLv23_client_method());
    wolfSSL_CTX_set_verify(context, WOLFSSL_VERIFY_NONE, NULL);
    if (suite && wolfSSL_CTX_set_cipher_list(context, wolfSSL_get_cipher_name_from_suite(suite >> 8, suite)) != 1) abort();
    ssl = wolfSSL_new(context);
    if (fragment) wolfSSL_UseMaxFragment(ssl, fragment);
    wolfSSL_set_fd(ssl, socket);
}

static int outcome(int result) { return result > 0 ? result : -abs(wolfSSL_get_error(ssl, result)); }

int device_write(const unsigned char *bytes, size_t size) { return outcome(wolfSSL_write(ssl, bytes, size)); }

int device_read(unsigned char *bytes, size_t size) { return outcome(wolfSSL_read(ssl, bytes, size)); }
