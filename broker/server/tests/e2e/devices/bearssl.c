#include <bearssl.h>
#include <unistd.h>

#include "device.h"

static br_ssl_client_context client;
static br_sslio_context io;
static int descriptor;

static int receive(void *unused, unsigned char *bytes, size_t size) {
    int received = read(descriptor, bytes, size);
    return received > 0 ? received : -1;
}

static int transmit(void *unused, const unsigned char *bytes, size_t size) { return write(descriptor, bytes, size); }

static unsigned trust_any_issuer(const br_x509_class **context) {
    unsigned error = br_x509_minimal_vtable.end_chain(context);
    return error == BR_ERR_X509_NOT_TRUSTED ? 0 : error;
}

void device_open(int socket, int fragment, int suite) {
    static br_x509_minimal_context certificates;
    static br_x509_class lenient;
    static unsigned char buffer[BR_SSL_BUFSIZE_MONO];
    uint16_t suites[] = {suite};
    descriptor = socket;
    br_ssl_client_init_full(&client, &certificates, NULL, 0);
    lenient = br_x509_minimal_vtable;
    lenient.end_chain = trust_any_issuer;
    certificates.vtable = &lenient;
    if (suite) br_ssl_engine_set_suites(&client.eng, suites, 1);
    /* BearSSL asks for the fragment length that fits its buffer. */
    br_ssl_engine_set_buffer(&client.eng, buffer, sizeof buffer - (fragment ? 16384 - (256 << fragment) : 0), 0);
    br_ssl_client_reset(&client, NULL, 0);
    br_sslio_init(&io, &client.eng, receive, NULL, transmit, NULL);
}

static int outcome(int result) { return result > 0 ? result : -br_ssl_engine_last_error(&client.eng); }

int device_write(const unsigned char *bytes, size_t size) {
    return outcome(br_sslio_write_all(&io, bytes, size) || br_sslio_flush(&io) ? -1 : (int)size);
}

int device_read(unsigned char *bytes, size_t size) { return outcome(br_sslio_read(&io, bytes, size)); }
