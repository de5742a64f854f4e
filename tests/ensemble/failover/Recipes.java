import java.io.File;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;

/**
 * Recipes HOSTS HOSTS: two Curator clients contend for a LeaderLatch, and each keeps a CuratorCache of /load.
 * Once the file `stop` exists, it keeps printing each cache's node count and the sum of its versions.
 */
public class Recipes {
    static CuratorCache start(String hosts) throws Exception {
        // Without the ensemble tracker, a client stays with the servers that it was given.
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts).ensembleTracker(false)
            .sessionTimeoutMs(40_000).retryPolicy(new RetryForever(100)).build();
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (!state.isConnected()) {
                System.out.println("disconnected");
            }
        });
        client.start();
        LeaderLatch latch = new LeaderLatch(client, "/latch");
        latch.addListener(new LeaderLatchListener() {
            public void isLeader() {
                System.out.println("latch acquired");
            }

            public void notLeader() {
                System.out.println("latch lost");
            }
        });
        latch.start();
        CuratorCache cache = CuratorCache.build(client, "/load");
        cache.start();
        while (latch.getOurPath() == null || cache.size() == 0) {
            Thread.sleep(10);
        }
        return cache;
    }

    static String summary(CuratorCache cache) {
        return cache.size() + " " + cache.stream().mapToLong(node -> node.getStat().getVersion()).sum();
    }

    public static void main(String[] arguments) throws Exception {
        CuratorCache first = start(arguments[0]), second = start(arguments[1]);
        System.out.println("started");
        while (true) {
            Thread.sleep(100);
            if (new File("stop").exists()) {
                System.out.println("caches " + summary(first) + " " + summary(second));
            }
        }
    }
}
