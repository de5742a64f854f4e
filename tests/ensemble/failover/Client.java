import static org.apache.zookeeper.CreateMode.PERSISTENT_SEQUENTIAL;
import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;

import java.io.File;
import java.util.List;
import java.util.concurrent.Semaphore;
import java.util.function.Supplier;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult.CreateResult;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/** The workload of workload.py for ZooKeeper's Java client: Client HOSTS PARENT. */
public class Client {
    static final int ROUNDS_IN_FLIGHT = 4;
    static final byte[] EMPTY = {};
    static final Semaphore responses = new Semaphore(0);
    static String parent;
    static volatile int lastRead;

    static void report(String request, int code, Supplier<Object> result) {
        System.out.println(parent + " " + request + " " + (code == 0 ? result.get() : "error " + code));
        responses.release();
    }

    static void submit(ZooKeeper zk, int round, int version) {
        String value = parent + "-value";
        zk.create(parent + "/" + 2 * round + "-", EMPTY, OPEN_ACL_UNSAFE, PERSISTENT_SEQUENTIAL,
            (code, path, context, name) -> report("create", code, () -> name), null);
        for (int expected : new int[] {version, version + 2}) {
            zk.setData(value, EMPTY, expected, (code, path, context, stat) -> report("set", code, () -> stat.getVersion()), null);
        }
        Op create = Op.create(parent + "/" + (2 * round + 1) + "-", EMPTY, OPEN_ACL_UNSAFE, PERSISTENT_SEQUENTIAL);
        zk.multi(List.of(Op.check(value, version + 1), create),
            (code, path, context, results) -> report("multi", code, () -> ((CreateResult) results.get(1)).getPath()), null);
        zk.sync(value, (code, path, context) -> report("sync", code, () -> path), null);
        zk.getData(value, true, (code, path, context, data, stat) -> report("get", code, () -> lastRead = stat.getVersion()), null);
    }

    public static void main(String[] arguments) throws Exception {
        parent = arguments[1];
        ZooKeeper zk = new ZooKeeper(arguments[0], 40_000, event -> {
            if (event.getType() == EventType.NodeDataChanged) {
                System.out.println(parent + " event");
            } else if (event.getState() != KeeperState.SyncConnected) {
                System.out.println("disconnected");
            }
        });
        for (int round = 0; !new File("stop").exists(); round += ROUNDS_IN_FLIGHT) {
            int version = lastRead;
            for (int n = 0; n < ROUNDS_IN_FLIGHT; n++) {
                submit(zk, round + n, version + n);
            }
            responses.acquire(6 * ROUNDS_IN_FLIGHT);
        }
        System.out.println("stopped");
        Thread.currentThread().join();
    }
}
