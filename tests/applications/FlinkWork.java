import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.streaming.api.checkpoint.ListCheckpointed;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.streaming.api.functions.source.SourceFunction;

/** A counting job with ZooKeeper's high-availability services. Each round is a completed checkpoint, which no restart may go behind. */
public class FlinkWork {
    static volatile long confirmed;
    static volatile CountDownLatch restored = new CountDownLatch(1);

    public static class Counter implements SourceFunction<Long>, ListCheckpointed<Long>, CheckpointListener {
        final Map<Long, Long> pending = new ConcurrentHashMap<>();
        volatile boolean running = true;
        long count;

        public void run(SourceContext<Long> context) throws InterruptedException {
            if (count < confirmed) fail(new AssertionError("restarted at " + count + " after a checkpoint at " + confirmed));
            restored.countDown();
            while (running) {
                synchronized (context.getCheckpointLock()) {
                    context.collect(++count);
                }
                Thread.sleep(10);
            }
        }

        public void cancel() { running = false; }

        public List<Long> snapshotState(long id, long time) {
            pending.put(id, count);
            return List.of(count);
        }

        public void restoreState(List<Long> state) { count = state.get(0); }

        public void notifyCheckpointComplete(long id) {
            confirmed = pending.getOrDefault(id, confirmed);
            System.out.println("\nround " + id);
        }
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static MiniCluster start(Configuration settings) throws Exception {
        MiniCluster cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(settings).setCommonBindAddress("127.0.0.1").build());
        cluster.start();
        return cluster;
    }

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> fail(error));
        String dir = Path.of("").toAbsolutePath().toUri().toString();
        Configuration settings = Configuration.fromMap(Map.of(
            "high-availability.type", "zookeeper", "high-availability.zookeeper.quorum", args[0], "high-availability.storageDir", dir + "ha",
            "execution.checkpointing.dir", dir + "checkpoints", "execution.checkpointing.interval", "500 ms", "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", "1000", "rest.bind-address", "127.0.0.1", "rest.bind-port", "0", "parallelism.default", "1"));
        MiniCluster cluster = start(settings);
        StreamExecutionEnvironment job = new StreamExecutionEnvironment(settings);
        job.addSource(new Counter()).sinkTo(new DiscardingSink<>());
        cluster.submitJob(job.getStreamGraph().getJobGraph()).get();
        while (!Files.exists(Path.of("stop"))) Thread.sleep(100);

        // A new cluster finds the job and its checkpoint through ZooKeeper.
        cluster.closeAsyncWithoutCleaningHighAvailabilityData().get();
        restored = new CountDownLatch(1);
        start(settings);
        restored.await();
        System.out.println("\nverified");
        Runtime.getRuntime().halt(0);
    }
}
