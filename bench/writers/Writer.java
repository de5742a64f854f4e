import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.concurrent.locks.LockSupport;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/** The Java client of bench/rolling.py: Writer HOSTS SESSIONS RATE creates znodes until its input closes. */
public class Writer extends ZooKeeper {
    Writer(String hosts) throws IOException {
        super(hosts, 10_000, event -> {
            if (event.getState() == KeeperState.Disconnected || event.getState() == KeeperState.Expired) {
                System.out.println(event.getState() == KeeperState.Expired ? "expired" : "disconnected");
            }
        });
    }

    void write(int session, long due, long interval) {
        int port = 0;
        for (int number = 0; getState().isAlive(); number++) {
            // Missed slots are skipped, so that an outage causes no burst.
            LockSupport.parkNanos(Math.floorMod(due - System.nanoTime(), interval));
            String name = "j" + session + "-" + number;
            try {
                create("/" + name, new byte[100], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            } catch (KeeperException | InterruptedException unacknowledged) {
                continue;
            }
            if (testableRemoteSocketAddress() instanceof InetSocketAddress server) {
                port = server.getPort();
            }
            System.out.println("ack " + System.nanoTime() + " " + port + " " + name);
        }
    }

    public static void main(String[] arguments) throws IOException {
        int sessions = Integer.parseInt(arguments[1]);
        long slot = 1_000_000_000L / Integer.parseInt(arguments[2]);
        for (int n = 0; n < sessions; n++) {
            int session = n;
            Writer writer = new Writer(arguments[0]);
            new Thread(() -> writer.write(session, session * slot, sessions * slot)).start();
        }
        System.in.read();
        System.exit(0);
    }
}
