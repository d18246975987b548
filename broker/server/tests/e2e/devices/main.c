/* device SOCKET FRAGMENT SUITE BYTES: sends standard input over TLS, and prints that many bytes of the answer. */
#include <stdio.h>
#include <stdlib.h>

#include "device.h"

int main(int count, char **arguments) {
    if (count != 5) return 2;
    unsigned char buffer[256];
    device_open(atoi(arguments[1]), atoi(arguments[2]), atoi(arguments[3]));
    int result = device_write(buffer, fread(buffer, 1, sizeof buffer, stdin));
    for (int left = atoi(arguments[4]); result > 0 && left > 0; left -= result) {
        result = device_read(buffer, sizeof buffer);
        if (result > 0) fwrite(buffer, 1, result, stdout);
    }
    if (result <= 0) fprintf(stderr, "error %d\n", result);
    return result <= 0;
}
