// Preloaded into a server, this delays each call that makes data durable.
// The file named by SYNC_DELAY_FILE holds the delay in microseconds, and may be replaced while the server runs.
// Positional reads block for as long as the file named by READ_STALL_FILE exists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define ORIGINAL(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))

static void delay(void) {
    const char *path = getenv("SYNC_DELAY_FILE");
    FILE *file = path ? fopen(path, "re") : NULL;
    if (!file) {
        return;
    }

    // Even a sleep of zero would last as long as the timer slack.
    long micros;
    if (fscanf(file, "%ld", &micros) == 1 && micros > 0) {
        struct timespec rest = {micros / 1000000, micros % 1000000 * 1000};
        while (nanosleep(&rest, &rest) != 0 && errno == EINTR) {
        }
    }
    fclose(file);
}

int fsync(int descriptor) {
    delay();
    return ORIGINAL(fsync)(descriptor);
}

int fdatasync(int descriptor) {
    delay();
    return ORIGINAL(fdatasync)(descriptor);
}

// With O_DSYNC, the write is the sync.
ssize_t pwrite64(int descriptor, const void *data, size_t size, off64_t offset) {
    int flags = fcntl(descriptor, F_GETFL);
    if (flags != -1 && (flags & O_DSYNC)) {
        delay();
    }
    return ORIGINAL(pwrite64)(descriptor, data, size, offset);
}

ssize_t pread64(int descriptor, void *data, size_t size, off64_t offset) {
    const char *path = getenv("READ_STALL_FILE");
    while (path && access(path, F_OK) == 0) {
        usleep(10000);
    }
    return ORIGINAL(pread64)(descriptor, data, size, offset);
}
