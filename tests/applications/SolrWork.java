import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.solr.client.solrj.*;
import org.apache.solr.client.solrj.impl.Http2SolrClient;
import org.apache.solr.client.solrj.request.CollectionAdminRequest;
import org.apache.solr.common.SolrInputDocument;
import org.apache.solr.common.cloud.SolrZkClient;
import org.apache.solr.embedded.*;

/** Two SolrCloud nodes with two shards. Each round creates an alias, through the overseer's queue, and indexes a document through it. */
public class SolrWork {
    static final String CONFIG = """
        <config><luceneMatchVersion>9.11</luceneMatchVersion><schemaFactory class="ClassicIndexSchemaFactory"/>
          <updateHandler><updateLog/></updateHandler><requestHandler name="/select" class="solr.SearchHandler"/></config>""";
    static final String SCHEMA = """
        <schema name="work" version="1.7"><uniqueKey>id</uniqueKey>
          <fieldType name="string" class="solr.StrField"/><fieldType name="long" class="solr.LongPointField"/>
          <field name="id" type="string"/><field name="_version_" type="long"/></schema>""";

    static List<JettySolrRunner> start(String[] args) throws Exception {
        List<JettySolrRunner> nodes = new ArrayList<>();
        for (int id = 1; id <= 2; id++) {
            Path home = Files.createDirectories(Path.of("node" + id).toAbsolutePath());
            Files.writeString(home.resolve("solr.xml"), """
                <solr><solrcloud><str name="host">127.0.0.1</str><int name="hostPort">%s</int><str name="hostContext">solr</str>
                </solrcloud></solr>""".formatted(args[id]));
            Properties settings = new Properties();
            settings.put("zkHost", args[0]);
            nodes.add(new JettySolrRunner(home.toString(), settings, JettyConfig.builder().setPort(Integer.parseInt(args[id])).build()));
            nodes.get(id - 1).start();
        }
        return nodes;
    }

    /** Solr refuses updates while it is disconnected from ZooKeeper. */
    static <T> T retry(Callable<T> action) throws InterruptedException {
        while (true) {
            try {
                return action.call();
            } catch (Exception error) {
                System.out.println("retrying: " + error);
                Thread.sleep(500);
            }
        }
    }

    static void work(String[] args) throws Exception {
        System.setProperty("zkHost", args[0]);
        System.setProperty("solr.install.dir", Path.of("").toAbsolutePath().toString());
        try (SolrZkClient zk = new SolrZkClient.Builder().withUrl(args[0]).withTimeout(30, TimeUnit.SECONDS).build()) {
            zk.makePath("/configs/work/solrconfig.xml", CONFIG.getBytes(), true);
            zk.makePath("/configs/work/schema.xml", SCHEMA.getBytes(), true);
        }
        List<JettySolrRunner> nodes = start(args);
        SolrClient client = new Http2SolrClient.Builder("http://127.0.0.1:" + args[1] + "/solr").useHttp1_1(true).build();
        CollectionAdminRequest.createCollection("work", "work", 2, 1).process(client);
        List<String> written = new ArrayList<>();
        while (!Files.exists(Path.of("stop"))) {
            String name = "name" + written.size();
            retry(() -> CollectionAdminRequest.createAlias(name, "work").process(client));
            retry(() -> client.add(name, new SolrInputDocument("id", name)));
            written.add(name);
            System.out.println("\nround " + written.size());
            Thread.sleep(500);
        }
        for (JettySolrRunner node : nodes) node.stop();
        start(args);
        retry(() -> client.commit("work"));
        for (String name : written) {
            if (retry(() -> client.getById(name, name)) == null) throw new AssertionError(name + " is lost");
        }
    }

    public static void main(String[] args) throws Exception {
        // The nodes' threads would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> { error.printStackTrace(); Runtime.getRuntime().halt(1); });
        work(args);
        System.out.println("\nverified");
        Runtime.getRuntime().halt(0);
    }
}
