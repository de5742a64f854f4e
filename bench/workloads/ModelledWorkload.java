import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;

/** A workload that imitates an application's requests on the event loop. */
abstract class ModelledWorkload extends Workload {
    /** Runs one operation at a time, like a thread of the application. */
    interface Task {
        void startOperation(Runnable onComplete);
    }

    final List<Task> tasks = new ArrayList<>();
    private final List<EventLoop.Session> sessions = new ArrayList<>();
    private int finishedTasks;

    ModelledWorkload(List<Integer> ports) throws IOException {
        super(ports);
    }

    /** The data version in the stat with which a response ends. */
    static int versionOf(ByteBuffer response) {
        return response.getInt(response.limit() - 36);
    }

    List<EventLoop.Session> connect(int count) throws IOException {
        List<EventLoop.Session> opened = new ArrayList<>();
        while (opened.size() < count) {
            opened.add(loop.new Session(nextPort()));
        }

        loop.awaitResponses();
        sessions.addAll(opened);
        return opened;
    }

    @Override
    void run() throws IOException {
        tasks.forEach(this::repeat);
        loop.runUntil(() -> finishedTasks == tasks.size());
    }

    private void repeat(Task task) {
        task.startOperation(() -> {
            if (countAndContinue()) {
                repeat(task);
            } else {
                finishedTasks++;
            }
        });
    }

    @Override
    void closeSessions() throws IOException {
        sessions.forEach(EventLoop.Session::close);
        loop.awaitResponses();
    }
}
