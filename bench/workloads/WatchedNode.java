import java.nio.ByteBuffer;
import java.util.List;
import java.util.function.ObjIntConsumer;

/** A task whose operation changes a node, and completes when every watcher has been notified and has read it again. */
class WatchedNode implements ModelledWorkload.Task {
    private final EventLoop.Session writer;
    private final List<Request> writes;
    private int watcherCount;
    private int changes;
    private int missingResponses;
    private Runnable onComplete;

    /** Operations cycle through {@code writes}. */
    WatchedNode(EventLoop.Session writer, List<Request> writes) {
        this.writer = writer;
        this.writes = writes;
    }

    /** {@code check} receives each response to {@code read}, and the number of changes that it must reflect. */
    void addWatcher(EventLoop.Session watcher, Request read, ObjIntConsumer<ByteBuffer> check) {
        watcherCount++;
        watcher.send(read, response -> check.accept(response, 0));
        watcher.onWatchEvent = () -> watcher.send(read, response -> {
            check.accept(response, changes);
            countResponse();
        });
    }

    @Override
    public void startOperation(Runnable onComplete) {
        this.onComplete = onComplete;
        missingResponses = watcherCount + 1;
        writer.send(writes.get(changes++ % writes.size()), response -> countResponse());
    }

    private void countResponse() {
        if (--missingResponses == 0) {
            onComplete.run();
        }
    }
}
