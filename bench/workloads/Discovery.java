import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.List;
import org.apache.zookeeper.CreateMode;

/** One instance of each service registers and deregisters, and the service's consumers list its instances after each change. */
class Discovery extends ModelledWorkload {
    private static final int SERVICES = 10;
    private static final int STABLE_INSTANCES = 100;
    private static final int CONSUMERS = 20;
    // Registries such as Dubbo's put an instance's whole URL into its name.
    private static final String NAME_PREFIX = "/" + "u".repeat(200);

    Discovery(List<Integer> ports) throws IOException {
        super(ports);
        for (String path : createNumberedNodes(ROOT + "/service-", SERVICES, 0)) {
            createNumberedNodes(path + NAME_PREFIX, STABLE_INSTANCES, 12);

            String instance = path + NAME_PREFIX + STABLE_INSTANCES;
            List<Request> writes = List.of(Request.create(instance, 12, CreateMode.EPHEMERAL), Request.delete(instance));
            WatchedNode service = new WatchedNode(connect(1).get(0), writes);
            for (EventLoop.Session consumer : connect(CONSUMERS)) {
                service.addWatcher(consumer, Request.getChildren(path, true), Discovery::check);
            }
            tasks.add(service);
        }
        loop.awaitResponses();
    }

    private static void check(ByteBuffer response, int changes) {
        Driver.expect("number of instances", STABLE_INSTANCES + changes % 2, response.getInt());
    }
}
