/* The workload of workload.py for the C client: client HOSTS PARENT. */
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

enum { ROUNDS_IN_FLIGHT = 4, PATH_BYTES = 128 };

/* The library fills these in when the response arrives. */
struct multi {
    zoo_op_result_t results[2];
    char created[PATH_BYTES];
};

static const char *parent;
static char value[PATH_BYTES];
static sem_t responses;
static int last_read;

static void on_path(int code, const char *path, const void *request) {
    if (code == ZOK)
        printf("%s %s %s\n", parent, (const char *)request, path);
    else
        printf("%s %s error %d\n", parent, (const char *)request, code);
    sem_post(&responses);
}

static void on_stat(int code, const struct Stat *stat, const void *request) {
    char version[16];
    snprintf(version, sizeof version, "%d", code == ZOK ? stat->version : 0);
    on_path(code, version, request);
}

static void on_data(int code, const char *data, int length, const struct Stat *stat, const void *request) {
    if (code == ZOK) last_read = stat->version;
    on_stat(code, stat, request);
}

static void on_multi(int code, const void *multi) { on_path(code, ((const struct multi *)multi)->created, "multi"); }

static void on_event(zhandle_t *zk, int type, int state, const char *path, void *context) {
    if (type == ZOO_CHANGED_EVENT)
        printf("%s event\n", parent);
    else if (state != ZOO_CONNECTED_STATE)
        puts("disconnected");
}

static void queued(int code) {
    if (code == ZOK) return;
    printf("cannot queue a request: %s\n", zerror(code));
    exit(1);
}

static void submit(zhandle_t *zk, int round, int version, struct multi *multi) {
    char path[PATH_BYTES];
    zoo_op_t ops[2];
    snprintf(path, sizeof path, "%s/%d-", parent, 2 * round);
    queued(zoo_acreate(zk, path, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_SEQUENTIAL, on_path, "create"));
    queued(zoo_aset(zk, value, "", 0, version, on_stat, "set"));
    queued(zoo_aset(zk, value, "", 0, version + 2, on_stat, "set"));
    snprintf(path, sizeof path, "%s/%d-", parent, 2 * round + 1);
    zoo_check_op_init(&ops[0], value, version + 1);
    zoo_create_op_init(&ops[1], path, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_SEQUENTIAL, multi->created, PATH_BYTES);
    queued(zoo_amulti(zk, 2, ops, multi->results, on_multi, multi));
    queued(zoo_async(zk, value, on_path, "sync"));
    queued(zoo_aget(zk, value, 1, on_data, "get"));
}

int main(int argc, char **argv) {
    struct multi multis[ROUNDS_IN_FLIGHT];
    parent = argv[2];
    snprintf(value, sizeof value, "%s-value", parent);
    setlinebuf(stdout);
    sem_init(&responses, 0, 0);
    zoo_set_debug_level(0);
    zhandle_t *zk = zookeeper_init(argv[1], on_event, 40000, NULL, NULL, 0);
    for (int round = 0; access("stop", F_OK) != 0; round += ROUNDS_IN_FLIGHT) {
        int version = last_read;
        for (int n = 0; n < ROUNDS_IN_FLIGHT; n++) submit(zk, round + n, version + n, &multis[n]);
        for (int n = 0; n < 6 * ROUNDS_IN_FLIGHT; n++) sem_wait(&responses);
    }
    puts("stopped");
    pause();
}
