import static org.apache.zookeeper.CreateMode.EPHEMERAL_SEQUENTIAL;
import static org.apache.zookeeper.CreateMode.PERSISTENT;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.SplittableRandom;

/** Concurrent inserts into a replicated ClickHouse table share one session. Each waits for a response before its next request. */
class Inserts extends ModelledWorkload {
    private static final int THREADS = 64;
    private static final String BLOCK_PREFIX = ROOT + "/block_numbers/block-";

    private final SplittableRandom random = new SplittableRandom(1);
    private final EventLoop.Session session;

    Inserts(List<Integer> ports) throws IOException {
        super(ports);
        createNodes(List.of(ROOT + "/block_numbers", ROOT + "/blocks", ROOT + "/log", ROOT + "/parts"), 0);
        createNumberedNodes(ROOT + "/parts/merged_", 1000, 100);
        session = connect(1).get(0);
        tasks.addAll(Collections.nCopies(THREADS, this::insert));
    }

    private void insert(Runnable onComplete) {
        session.send(Request.create(BLOCK_PREFIX, 0, EPHEMERAL_SEQUENTIAL), response -> {
            byte[] path = new byte[response.getInt()];
            response.get(path);

            String number = new String(path, StandardCharsets.UTF_8).substring(BLOCK_PREFIX.length());
            sendInTurn(requestsForBlock(number).iterator(), onComplete);
        });
    }

    private List<Request> requestsForBlock(String number) {
        String entry = ROOT + "/log/log-" + number;
        String hash = ROOT + "/blocks/all_" + number.repeat(4);
        String part = ROOT + "/parts/all_" + number + "_" + number + "_0";

        // With a fixed number, all inserts would stay in lockstep, and reads would never be interleaved with writes.
        int metadataReads = random.nextInt(5);
        List<Request> requests = new ArrayList<>(Collections.nCopies(metadataReads, Request.getData(ROOT, false)));

        Collections.addAll(
            requests,
            // Commit the part.
            Request.multi(List.of(
                Request.check(ROOT, 0),
                Request.create(entry, 200, PERSISTENT),
                Request.delete(BLOCK_PREFIX + number),
                Request.create(hash, 20, PERSISTENT),
                Request.create(part, 100, PERSISTENT))),
            // Follow the replication log.
            Request.getChildren(ROOT + "/log", true),
            Request.getData(entry, false),
            Request.exists(part),
            Request.getData(part, false),
            // Clean up at once, so that a faster server does not get a larger tree.
            Request.multi(List.of(Request.delete(entry), Request.delete(hash), Request.delete(part))));
        return requests;
    }

    private void sendInTurn(Iterator<Request> requests, Runnable onComplete) {
        if (requests.hasNext()) {
            session.send(requests.next(), response -> sendInTurn(requests, onComplete));
        } else {
            onComplete.run();
        }
    }
}
