import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;

/** Threads share one session, and each acquires and releases its own lock. */
class Locks extends CuratorWorkload {
    private static final int THREADS = 64;

    Locks(List<Integer> ports) throws Exception {
        super(ports);
        List<String> paths = createNumberedNodes(ROOT + "/lock-", THREADS, 0);
        CuratorFramework client = connect();
        paths.forEach(path -> tasks.add(() -> lockRepeatedly(client, path)));
    }

    private void lockRepeatedly(CuratorFramework client, String path) throws Exception {
        InterProcessMutex lock = new InterProcessMutex(client, path);
        int acquired = 0;
        do {
            lock.acquire();
            acquired++;
            lock.release();
        } while (countAndContinue());

        Driver.expect("lock nodes created and deleted", 2 * acquired, client.checkExists().forPath(path).getCversion());
    }
}
