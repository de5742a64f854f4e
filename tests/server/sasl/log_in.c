/* log_in HOST MECHANISM SERVER_NAME USER PASSWORD_FILE: prints the ID that the C client gets, or "refused". */
#include <stdio.h>
#include <unistd.h>
#include <zookeeper.h>

int main(int argc, char **argv) {
    if (argc != 6 || sasl_client_init(NULL) != SASL_OK) return 2;
    zoo_sasl_params_t sasl = {"zookeeper", argv[3], argv[2], zoo_sasl_make_basic_callbacks(argv[4], NULL, argv[5])};
    zhandle_t *client = zookeeper_init_sasl(argv[1], NULL, 90000, NULL, NULL, 0, NULL, &sasl);
    if (!client) return 2;
    alarm(90);
    /* The library never completes a call that was queued before a failed login, so wait for the outcome first. */
    while (zoo_state(client) != ZOO_CONNECTED_STATE && zoo_state(client) != ZOO_AUTH_FAILED_STATE) usleep(10000);
    struct ACL_vector acl;
    struct Stat stat;
    if (zoo_state(client) == ZOO_AUTH_FAILED_STATE) {
        puts("refused");
    } else if (zoo_create(client, "/c", "", 0, &ZOO_CREATOR_ALL_ACL, ZOO_EPHEMERAL, NULL, 0) == ZOK &&
               zoo_get_acl(client, "/c", &acl, &stat) == ZOK) {
        printf("%s:%s\n", acl.data[0].id.scheme, acl.data[0].id.id);
    }
    zookeeper_close(client);
    return 0;
}
