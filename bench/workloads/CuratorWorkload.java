import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;

/** A workload that runs Curator's recipes on the Java client, with a thread for each task. */
abstract class CuratorWorkload extends Workload {
    interface Task {
        void run() throws Exception;
    }

    final List<Task> tasks = new ArrayList<>();
    private final List<Task> closers = new ArrayList<>();

    CuratorWorkload(List<Integer> ports) throws IOException {
        super(ports);
    }

    CuratorFramework connect() throws InterruptedException {
        CuratorFramework client = CuratorFrameworkFactory.builder()
            .connectString("127.0.0.1:" + nextPort())
            .ensembleTracker(false)
            .retryPolicy(new RetryNTimes(0, 0))
            .build();
        client.getUnhandledErrorListenable().addListener((message, error) -> Driver.fail(error));
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (!state.isConnected()) {
                Driver.fail(new AssertionError("a Curator session is " + state));
            }
        });

        client.start();
        client.blockUntilConnected();
        closers.add(client::close);
        return client;
    }

    @Override
    void run() throws InterruptedException {
        runConcurrently(tasks);
    }

    @Override
    void closeSessions() throws InterruptedException {
        // The Java client sleeps for 100 ms when it closes.
        runConcurrently(closers);
    }

    private static void runConcurrently(List<Task> tasks) throws InterruptedException {
        List<Thread> threads = new ArrayList<>();
        for (Task task : tasks) {
            threads.add(new Thread(() -> {
                try {
                    task.run();
                } catch (Exception error) {
                    Driver.fail(error);
                }
            }));
        }

        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
    }
}
