import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.zookeeper.CreateMode;

/**
 * Each round runs Curator's recipes under new parents, or only the mutex if the first argument is
 * --mutex. Any exception but the one in {@link #lock} ends the process.
 */
public class Recipes {
    /**
     * Curator's protected create returns null if it loses the connection twice, on ZooKeeper too:
     * the search for its node in between marks their shared retry loop as complete. If the create
     * had left a node behind, the next attempt would wait behind that node and fail the test.
     */
    static void lock(CuratorFramework client, String parent) throws Exception {
        var mutex = new InterProcessMutex(client, parent + "/mutex");
        while (!mutex.isOwnedByCurrentThread()) {
            try {
                mutex.acquire();
            } catch (NullPointerException e) {
                if (!String.valueOf(e.getMessage()).contains("\"ourPath\" is null")) {
                    throw e;
                }
                System.out.println("acquire gave up");
            }
        }
        mutex.release();
    }

    static void round(CuratorFramework client, String parent) throws Exception {
        try (var latch = new LeaderLatch(client, parent + "/latch")) {
            latch.start();
            latch.await();
        }

        lock(client, parent);

        try (var discovery = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath(parent).build()) {
            discovery.start();
            discovery.registerService(ServiceInstance.<Void>builder().name("service").build());
        }

        String path = parent + "/member";
        try (var cache = CuratorCache.build(client, path);
             var member = new PersistentNode(client, CreateMode.EPHEMERAL, false, path, new byte[100])) {
            var seen = new CountDownLatch(1);
            cache.listenable().addListener((type, before, after) -> seen.countDown());
            cache.start();
            member.start();
            member.waitForInitialCreate(1, TimeUnit.HOURS);
            seen.await();
        }
    }

    public static void main(String[] arguments) throws Exception {
        String hosts = arguments[arguments.length - 1];
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, new RetryForever(100));
        client.start();

        for (int n = 0; ; n++) {
            if (arguments[0].equals("--mutex")) {
                lock(client, "/curator/" + n);
            } else {
                round(client, "/curator/" + n);
            }
            System.out.println("\nround " + n);
            Thread.sleep(1000);
        }
    }
}
