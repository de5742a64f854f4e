import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.LongAdder;
import org.apache.zookeeper.CreateMode;

/** One round. A subclass's constructor creates the nodes and then opens the sessions, which therefore see them. */
abstract class Workload {
    static final String ROOT = "/workload";

    final EventLoop loop = new EventLoop();
    private final List<Integer> ports;
    private final EventLoop.Session admin;
    private final List<Request> cleanUp = new ArrayList<>();
    private final LongAdder completed = new LongAdder();
    private int sessionCount;
    private long deadline;

    Workload(List<Integer> ports) throws IOException {
        this.ports = ports;
        admin = loop.new Session(ports.get(0));
        loop.awaitResponses();
        createNodes(List.of(ROOT), 0);
    }

    /** Repeats operations until {@link #countAndContinue} returns false, and waits for those in flight. */
    abstract void run() throws Exception;

    abstract void closeSessions() throws Exception;

    long runFor(double seconds) throws Exception {
        deadline = System.nanoTime() + (long) (seconds * 1e9);
        run();
        return completed.sum();
    }

    boolean countAndContinue() {
        completed.increment();
        return System.nanoTime() - deadline < 0;
    }

    /** Spreads sessions over the servers. In an ensemble, the first is a follower. */
    int nextPort() {
        return ports.get(sessionCount++ % ports.size());
    }

    List<String> createNumberedNodes(String prefix, int count, int size) throws IOException {
        List<String> paths = new ArrayList<>();
        for (int n = 0; n < count; n++) {
            paths.add(prefix + n);
        }

        createNodes(paths, size);
        return paths;
    }

    void createNodes(List<String> paths, int size) throws IOException {
        commit(paths.stream().map(path -> Request.create(path, size, CreateMode.PERSISTENT)).toList());
        paths.forEach(path -> cleanUp.add(0, Request.delete(path)));
    }

    /** Fails if the operations left a node behind, because its parent then cannot be deleted. */
    void close() throws Exception {
        closeSessions();
        commit(cleanUp);

        admin.close();
        loop.awaitResponses();
        loop.close();
    }

    private void commit(List<Request> operations) throws IOException {
        admin.send(Request.multi(operations), response -> {});
        loop.awaitResponses();
    }
}
