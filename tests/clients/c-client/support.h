/* Assertions, the event log and client helpers for suite.c. */
#define _GNU_SOURCE
#include <errno.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

#define LONG_S 30
#define EXPECT(condition, ...)                                                          \
    do {                                                                                \
        if (!(condition)) {                                                             \
            snprintf(why, sizeof why, __VA_ARGS__);                                     \
            snprintf(why + strlen(why), sizeof why - strlen(why), " (line %d)", __LINE__); \
            return;                                                                     \
        }                                                                               \
    } while (0)
#define RC(call, expected)                                                              \
    do {                                                                                \
        int got_ = (call);                                                              \
        EXPECT(got_ == (expected), "%s: got %s, expected %s", #call, zerror(got_), zerror(expected)); \
    } while (0)

static const char *hosts;
static zhandle_t *zk;
static char at[256], why[1024], root[64];

/* A path below the check's directory, valid until eight further calls. */
static const char *p(const char *name) {
    static char ring[8][512];
    static int next;
    char *path = ring[next++ % 8];
    snprintf(path, 512, "%s/%s", at, name);
    return path;
}

/* Events and completions, as one list of texts that grows under a lock. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t grown = PTHREAD_COND_INITIALIZER;
static char seen[2048][128];
static int seen_count;

static void note(const char *format, ...) {
    va_list args;
    va_start(args, format);
    pthread_mutex_lock(&lock);
    if (seen_count < 2048) vsnprintf(seen[seen_count++], sizeof seen[0], format, args);
    pthread_cond_broadcast(&grown);
    pthread_mutex_unlock(&lock);
    va_end(args);
}

static void forget(void) {
    pthread_mutex_lock(&lock);
    seen_count = 0;
    pthread_mutex_unlock(&lock);
}

static int has(const char *text) {
    for (int i = 0; i < seen_count; i++)
        if (strcmp(seen[i], text) == 0) return 1;
    return 0;
}

/* Waits until `text` was noted (or, for NULL, `count` notes). */
static int told(const char *text, int count) {
    struct timespec end;
    clock_gettime(CLOCK_REALTIME, &end);
    end.tv_sec += LONG_S;
    pthread_mutex_lock(&lock);
    int late = 0;
    while (!(text ? has(text) : seen_count >= count) && !late) late = pthread_cond_timedwait(&grown, &lock, &end);
    pthread_mutex_unlock(&lock);
    return !late;
}

static void on_event(zhandle_t *h, int type, int state, const char *path, void *context) {
    (void)h;
    const char *leaf = path ? strrchr(path, '/') : NULL;
    if (type == ZOO_SESSION_EVENT)
        note("session %d", state);
    else
        note("%s%d %s", context ? (const char *)context : "", type, leaf ? leaf + 1 : "");
}

static int connected(zhandle_t *h) {
    for (int i = 0; i < LONG_S * 50; i++, usleep(20000))
        if (h && zoo_state(h) == ZOO_CONNECTED_STATE) return 1;
    return 0;
}

static zhandle_t *open_client(int timeout, const clientid_t *id) {
    zhandle_t *h = zookeeper_init(hosts, on_event, timeout, id, NULL, 0);
    if (!connected(h)) {
        printf("FAIL connect to %s\n", hosts);
        exit(1);
    }
    return h;
}

/* Shuts every socket of this process that leads to the server of `h`, as a broken network would. */
static void cut(zhandle_t *h) {
    struct sockaddr_storage peer, other;
    socklen_t size = sizeof peer;
    if (!zookeeper_get_connected_host(h, (struct sockaddr *)&peer, &size)) return;
    for (int fd = 3; fd < 256; fd++) {
        socklen_t n = sizeof other;
        if (getpeername(fd, (struct sockaddr *)&other, &n) == 0 && n == size && memcmp(&other, &peer, n) == 0)
            shutdown(fd, SHUT_RDWR);
    }
}

/* Points `h` at a port that refuses connections, until the returned socket is closed. Returns -1 on failure. */
static int strand(zhandle_t *h) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    char host[32];
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(fd, (struct sockaddr *)&address, size) || getsockname(fd, (struct sockaddr *)&address, &size)) return -1;
    snprintf(host, sizeof host, "127.0.0.1:%d", ntohs(address.sin_port));
    return zoo_set_servers(h, host) == ZOK ? fd : -1;
}

static int create(zhandle_t *h, const char *path, const char *data, int mode) {
    char made[512];
    return zoo_create(h, path, data, strlen(data), &ZOO_OPEN_ACL_UNSAFE, mode, made, sizeof made);
}

static int get(zhandle_t *h, const char *path, char *data, struct Stat *stat) {
    int size = 511, rc = zoo_get(h, path, 0, data, &size, stat);
    data[rc == ZOK && size > 0 ? size : 0] = 0;
    return rc;
}

static int remove_tree(zhandle_t *h, const char *path) {
    struct String_vector names;
    if (zoo_get_children(h, path, 0, &names) == ZOK) {
        for (int i = 0; i < names.count; i++) {
            char child[1024];
            snprintf(child, sizeof child, "%s/%s", path, names.data[i]);
            remove_tree(h, child);
        }
        deallocate_String_vector(&names);
    }
    return zoo_delete(h, path, -1);
}
