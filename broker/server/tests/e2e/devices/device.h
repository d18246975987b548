/* What main.c needs from a TLS library. No client verifies the server's certificate. */
#include <stddef.h>

/* `fragment` is a code of RFC 6066 and `suite` a number of the IANA registry; 0 keeps the library's default. */
void device_open(int socket, int fragment, int suite);

/* Both return a number of bytes, or the library's error code as a negative number. */
int device_write(const unsigned char *bytes, size_t size);
int device_read(unsigned char *bytes, size_t size);
