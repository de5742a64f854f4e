import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import kafka.server.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Time;

/** Two brokers. Each round creates a replicated topic and writes to it. */
public class KafkaWork {
    static final int RECORDS = 100;

    static List<KafkaServer> start(String[] args) {
        List<KafkaServer> brokers = new ArrayList<>();
        for (int id = 1; id <= 2; id++) {
            Properties settings = new Properties();
            settings.putAll(Map.of("broker.id", "" + id, "zookeeper.connect", args[0], "log.dirs", "broker" + id,
                "listeners", "PLAINTEXT://127.0.0.1:" + args[id], "auto.create.topics.enable", "false", "log.cleaner.enable", "false"));
            KafkaServer broker = new KafkaServer(KafkaConfig.fromProps(settings), Time.SYSTEM, scala.Option.empty(), false);
            broker.startup();
            brokers.add(broker);
        }
        return brokers;
    }

    static void create(Admin admin, String topic) throws InterruptedException {
        while (true) {
            try {
                admin.createTopics(List.of(new NewTopic(topic, 1, (short) 2))).all().get();
                return;
            } catch (ExecutionException error) {
                if (error.getCause() instanceof TopicExistsException) return;
                System.out.println("retrying: " + error);
                Thread.sleep(500);
            }
        }
    }

    static void work(String[] args) throws Exception {
        List<KafkaServer> brokers = start(args);
        // With several requests in flight, a new partition can accept the second batch before the
        // first, which it then rejects until it expires (KAFKA-15591).
        Map<String, Object> client = Map.of("bootstrap.servers", "127.0.0.1:" + args[1] + ",127.0.0.1:" + args[2],
            "max.in.flight.requests.per.connection", 1);
        List<TopicPartition> written = new ArrayList<>();
        try (Admin admin = Admin.create(client); var producer = new KafkaProducer<>(client, new IntegerSerializer(), new IntegerSerializer())) {
            while (!Files.exists(Path.of("stop"))) {
                String topic = "topic" + written.size();
                create(admin, topic);
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                for (int n = 0; n < RECORDS; n++) sent.add(producer.send(new ProducerRecord<>(topic, n)));
                for (var record : sent) record.get();
                written.add(new TopicPartition(topic, 0));
                System.out.println("\nround " + written.size());
                Thread.sleep(500);
            }
        }
        brokers.forEach(KafkaServer::shutdown);
        start(args);
        try (var consumer = new KafkaConsumer<>(client, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.assign(written);
            consumer.seekToBeginning(written);
            for (int left = written.size() * RECORDS; left > 0; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (record.value() != record.offset()) throw new AssertionError("lost or repeated before " + record);
                    left--;
                }
            }
        }
    }

    public static void main(String[] args) throws Exception {
        // The brokers' threads would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> { error.printStackTrace(); Runtime.getRuntime().halt(1); });
        work(args);
        System.out.println("\nverified");
        Runtime.getRuntime().halt(0);
    }
}
