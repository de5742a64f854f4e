import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs.Perms;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;

/**
 * Load SERVERS SASL_ID: three sessions create znodes that only SASL_ID may access. Any error but a lost connection ends the process.
 * For each input line it waits until every session has progressed. At the end of the input it checks each server's data.
 */
public final class Load extends Thread {
    private static final int SESSION_MS = 40_000;
    private static volatile boolean stopping;

    private final Set<String> acknowledged = ConcurrentHashMap.newKeySet();
    private final ZooKeeper zk;
    private final String root;
    private final List<ACL> acl;

    private Load(String servers, String root, String id) throws Exception {
        this.root = root;
        acl = Arrays.asList(new ACL(Perms.ALL, new Id("sasl", id)));
        zk = new ZooKeeper(servers, SESSION_MS, event -> { });
        zk.create(root, null, acl, CreateMode.PERSISTENT);
        zk.create(root + "/owner", null, acl, CreateMode.EPHEMERAL);
        start();
    }

    @Override
    public void run() {
        for (int n = 0; !stopping; n++) {
            try {
                Thread.sleep(10);
                zk.create(root + "/" + n, null, acl, CreateMode.PERSISTENT);
                acknowledged.add(Integer.toString(n));
            } catch (KeeperException.ConnectionLossException e) {
                // The write may or may not have been committed.
            } catch (KeeperException | InterruptedException e) {
                throw new IllegalStateException(e);
            }
        }
    }

    private void check(ZooKeeper reader) throws Exception {
        reader.sync(root);
        Set<String> lost = new HashSet<>(acknowledged);
        reader.getChildren(root, false).forEach(lost::remove);
        if (!lost.isEmpty() || reader.exists(root + "/owner", false).getEphemeralOwner() != zk.getSessionId()) {
            throw new IllegalStateException(root + " lost its session or these writes: " + lost);
        }
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            System.out.println("failed: " + error);
            System.exit(1);
        });
        List<Load> writers = new ArrayList<>();
        for (int n = 0; n < 3; n++) {
            writers.add(new Load(args[0], "/writer" + n, args[1]));
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            for (Load writer : writers) {
                for (int goal = writer.acknowledged.size() + 10; writer.acknowledged.size() < goal; ) {
                    Thread.sleep(10);
                }
            }
            System.out.println("progress");
        }
        stopping = true;
        for (String server : args[0].split(",")) {
            ZooKeeper reader = new ZooKeeper(server, SESSION_MS, event -> { });
            for (Load writer : writers) {
                writer.join();
                writer.check(reader);
            }
        }
        System.out.println("kept " + writers.stream().mapToInt(writer -> writer.acknowledged.size()).sum() + " writes and 3 sessions");
        System.exit(0);
    }
}
