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

/** Each round runs Curator's recipes under new parents. Any exception ends the process. */
public class Recipes {
    static void round(CuratorFramework client, String parent) throws Exception {
        try (var latch = new LeaderLatch(client, parent + "/latch")) {
            latch.start();
            latch.await();
        }

        var mutex = new InterProcessMutex(client, parent + "/mutex");
        mutex.acquire();
        mutex.release();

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
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(100));
        client.start();

        for (int n = 0; ; n++) {
            round(client, "/curator/" + n);
            System.out.println("\nround " + n);
            Thread.sleep(1000);
        }
    }
}
