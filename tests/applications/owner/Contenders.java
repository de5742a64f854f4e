import java.util.concurrent.Callable;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreMutex;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.retry.RetryOneTime;

/** Contends for Curator's recipes. Prints "PATH holder|waiting SESSION" in queue order, and then waits to be killed. */
public class Contenders {
    static String hosts;

    interface Action {
        void run(CuratorFramework client) throws Exception;
    }

    static CuratorFramework connect(String path, String state) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, new RetryOneTime(100));
        client.start();
        client.blockUntilConnected();
        System.out.printf("%s %s 0x%x%n", path, state, client.getZookeeperClient().getZooKeeper().getSessionId());
        return client;
    }

    static void hold(String path, Action acquire) throws Exception {
        acquire.run(connect(path, "holder"));
    }

    /** Returns once `parent` has one more child. */
    static void await(String path, String parent, Action acquire) throws Exception {
        CuratorFramework client = connect(path, "waiting");
        Callable<Integer> count = () -> client.checkExists().forPath(parent).getNumChildren();
        int before = count.call();
        new Thread(() -> {
            try {
                acquire.run(client);
                System.out.println(path + " acquired unexpectedly");
            } catch (Exception error) {
                error.printStackTrace();
            }
        }).start();
        while (count.call() == before) Thread.sleep(10);
    }

    public static void main(String[] arguments) throws Exception {
        hosts = arguments[0];
        Action mutex = client -> new InterProcessMutex(client, "/mutex").acquire();
        hold("/mutex", mutex);
        await("/mutex", "/mutex", mutex);

        Action latch = client -> {
            LeaderLatch leader = new LeaderLatch(client, "/latch");
            leader.start();
            leader.await();
        };
        hold("/latch", latch);
        await("/latch", "/latch", latch);

        Action read = client -> new InterProcessReadWriteLock(client, "/shared").readLock().acquire();
        hold("/shared", read);
        hold("/shared", read);
        await("/shared", "/shared", client -> new InterProcessReadWriteLock(client, "/shared").writeLock().acquire());
        await("/shared", "/shared", read);

        InterProcessReadWriteLock lock = new InterProcessReadWriteLock(connect("/downgraded", "holder"), "/downgraded");
        lock.writeLock().acquire();
        await("/downgraded", "/downgraded", client -> new InterProcessReadWriteLock(client, "/downgraded").writeLock().acquire());
        lock.readLock().acquire();
        lock.writeLock().release();

        Action lease = client -> new InterProcessSemaphoreV2(client, "/pool", 2).acquire();
        hold("/pool", lease);
        hold("/pool", lease);
        await("/pool", "/pool/leases", lease);
        await("/pool", "/pool/locks", lease);

        Action single = client -> new InterProcessSemaphoreMutex(client, "/single").acquire();
        hold("/single", single);
        await("/single", "/single/leases", single);
        System.out.println("ready");
        Thread.currentThread().join();
    }
}
