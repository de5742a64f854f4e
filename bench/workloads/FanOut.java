import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.List;

/** As in SolrCloud, one session rewrites a collection's state, and all others fetch it when their watch fires. */
class FanOut extends ModelledWorkload {
    private static final int WATCHERS = 200;
    private static final int STATE_BYTES = 100_000;
    private static final String PATH = ROOT + "/state.json";

    FanOut(List<Integer> ports) throws IOException {
        super(ports);
        createNodes(List.of(PATH), STATE_BYTES);

        WatchedNode state = new WatchedNode(connect(1).get(0), List.of(Request.setData(PATH, STATE_BYTES)));
        for (EventLoop.Session watcher : connect(WATCHERS)) {
            state.addWatcher(watcher, Request.getData(PATH, true), FanOut::check);
        }

        tasks.add(state);
        loop.awaitResponses();
    }

    private static void check(ByteBuffer response, int changes) {
        Driver.expect("size of the state", STATE_BYTES, response.getInt());
        Driver.expect("version of the state", changes, versionOf(response));
    }
}
