import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * The Java client of bench/failover.py: GapWriter HOSTS. An input line starts a round, in which one session on each server calls
 * setData in a loop. After the next line, each completes its last writes and prints `PORT GAP_MS DISCONNECTS ERRORS WRITES_PER_S`.
 */
public class GapWriter extends ZooKeeper {
    static final int LAST_WRITES = 200;
    static volatile boolean ending;
    final AtomicInteger disconnects = new AtomicInteger();
    final String path;
    final int port;

    GapWriter(String hosts) throws IOException, KeeperException, InterruptedException {
        super(hosts, 18_000, event -> { });
        path = create("/gap-", new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL_SEQUENTIAL);
        port = ((InetSocketAddress) testableRemoteSocketAddress()).getPort();
        register(event -> {
            if (event.getState() == KeeperState.Disconnected) {
                disconnects.incrementAndGet();
            }
        });
    }

    /** The session knows every server, as in production, and picks one at random. */
    static GapWriter on(String host, String hosts) throws Exception {
        while (true) {
            GapWriter writer = new GapWriter(hosts);
            if (host.endsWith(":" + writer.port)) {
                return writer;
            }
            writer.close();
        }
    }

    void write() {
        long start = System.nanoTime(), last = start, gap = 0, writes = 0, errors = 0;
        for (int left = LAST_WRITES; left > 0; ) {
            try {
                setData(path, new byte[100], -1);
            } catch (KeeperException.ConnectionLossException lost) {
                errors++;
                continue;
            } catch (KeeperException | InterruptedException error) {
                error.printStackTrace();
                System.exit(1);
            }
            long now = System.nanoTime();
            gap = Math.max(gap, now - last);
            last = now;
            writes++;
            left -= ending ? 1 : 0;
        }
        System.out.println(port + " " + gap / 1e6 + " " + disconnects + " " + errors + " " + writes * 1e9 / (last - start));
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            List<GapWriter> writers = new ArrayList<>();
            for (String host : arguments[0].split(",")) {
                writers.add(on(host, arguments[0]));
            }
            ending = false;
            List<Thread> threads = writers.stream().map(writer -> new Thread(writer::write)).toList();
            threads.forEach(Thread::start);
            System.out.println("writing");
            input.readLine();
            ending = true;
            for (Thread thread : threads) {
                thread.join();
            }
            for (GapWriter writer : writers) {
                writer.close();
            }
            System.out.println("closed");
        }
    }
}
