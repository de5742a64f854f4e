import java.io.IOException;
import java.util.Collections;
import java.util.List;
import java.util.SplittableRandom;

/** The ZooKeeper paper's saturation test with fewer clients: each session pipelines a random mix of reads and writes. */
class ReadShare extends ModelledWorkload {
    private static final int SESSIONS = 30;
    private static final int IN_FLIGHT = 100;
    private static final int VALUE_BYTES = 1024;

    private final SplittableRandom random = new SplittableRandom(1);
    private final int readPercent;

    ReadShare(List<Integer> ports, int readPercent) throws IOException {
        super(ports);
        this.readPercent = readPercent;

        for (String path : createNumberedNodes(ROOT + "/value-", SESSIONS, VALUE_BYTES)) {
            tasks.addAll(Collections.nCopies(IN_FLIGHT, readOrWrite(connect(1).get(0), path)));
        }
    }

    private Task readOrWrite(EventLoop.Session session, String path) {
        Request read = Request.getData(path, false);
        Request write = Request.setData(path, VALUE_BYTES);

        return new Task() {
            private int writesSent;

            @Override
            public void startOperation(Runnable onComplete) {
                boolean isRead = random.nextInt(100) < readPercent;
                // A response reflects all earlier writes of its session, and no later one.
                int version = isRead ? writesSent : ++writesSent;
                session.send(isRead ? read : write, response -> {
                    Driver.expect("version of the value", version, versionOf(response));
                    onComplete.run();
                });
            }
        };
    }
}
