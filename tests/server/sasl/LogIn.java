import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.Id;

/** LogIn RESULTS HOST...: logs in to host N with the JAAS section ClientN, and writes each ID or "refused". */
public class LogIn {
    public static void main(String[] args) throws Exception {
        List<String> results = new ArrayList<>();
        for (int n = 1; n < args.length; n++) {
            ZKClientConfig config = new ZKClientConfig();
            config.setProperty(ZKClientConfig.LOGIN_CONTEXT_NAME_KEY, "Client" + (n - 1));
            try (ZooKeeper client = new ZooKeeper(args[n], 90_000, event -> {}, config)) {
                String path = client.create("/java" + n, null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.EPHEMERAL);
                Id id = client.getACL(path, null).get(0).getId();
                results.add(id.getScheme() + ":" + id.getId());
            } catch (KeeperException e) {
                results.add("refused");
            }
        }
        Files.write(Path.of(args[0]), results);
    }
}
