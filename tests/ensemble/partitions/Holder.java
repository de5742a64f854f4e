import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;

import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.HostProvider;

/** The lock holders of locks.py for ZooKeeper's Java client. They also watch the configuration and /events. */
public class Holder {
    /** Like the default provider, but without shuffling, so that both ensembles get the same connection attempts. */
    static class InOrder implements HostProvider {
        final List<InetSocketAddress> servers;
        int next, attempts;

        InOrder(String hosts) {
            servers = new ConnectStringParser(hosts).getServerAddresses();
        }

        public InetSocketAddress next(long pauseMs) {
            if (++attempts % size() == 0) {
                LockSupport.parkNanos(pauseMs * 1_000_000);
            }
            InetSocketAddress server = servers.get(next++ % size());
            return new InetSocketAddress(server.getHostString(), server.getPort());
        }

        public int size() {
            return servers.size();
        }

        public void onConnected() {
            attempts = 0;
        }

        public boolean updateServerList(Collection<InetSocketAddress> list, InetSocketAddress current) {
            return false;
        }
    }

    static void report(String name, String what) {
        System.out.println(name + " " + System.nanoTime() + " " + what);
    }

    static String describe(WatchedEvent event) {
        if (event.getType() != EventType.None) {
            return event.getPath().equals("/zookeeper/config") ? "config" : "event";
        }
        return event.getState() == KeeperState.SyncConnected ? "connected" : "disconnected";
    }

    /** On a busy machine, a short session may time out before it has its lock. */
    static boolean acquire(String name, int timeout, String hosts) throws Exception {
        ZooKeeper zk = new ZooKeeper(hosts, timeout, event -> report(name, describe(event)), false, new InOrder(hosts));
        try {
            zk.create("/locks/" + name, null, OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
            zk.getConfig(true, null);
            zk.addWatch("/events", AddWatchMode.PERSISTENT_RECURSIVE);
            return true;
        } catch (KeeperException error) {
            System.out.println(error);
            zk.close(timeout);
            return false;
        }
    }

    public static void main(String[] arguments) throws Exception {
        for (int n = 0; n < arguments.length; n += 3) {
            String name = arguments[n], hosts = arguments[n + 2];
            int timeout = Integer.parseInt(arguments[n + 1]);
            while (!acquire(name, timeout, hosts)) {
                Thread.sleep(500);
            }
            report(name, "acquired");
        }
        Thread.currentThread().join();
    }
}
