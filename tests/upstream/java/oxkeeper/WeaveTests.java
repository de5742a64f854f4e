package oxkeeper;

import static net.bytebuddy.matcher.ElementMatchers.nameEndsWith;
import static net.bytebuddy.matcher.ElementMatchers.named;

import java.io.File;
import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.util.HashMap;
import java.util.Map;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.implementation.MethodCall;
import net.bytebuddy.implementation.StubMethod;
import org.apache.zookeeper.server.embedded.ZookeeperServeInfo.ServerInfo;
import org.apache.zookeeper.server.quorum.Members;

/** Adapts the helpers of ZooKeeper's tests to a server process. No assertion is changed. */
public final class WeaveTests {
    private static final String PACKAGE = "org.apache.zookeeper.";

    private WeaveTests() {
    }

    static void weave(ClassFileLocator classes, File into) throws Exception {
        replace("metrics.MetricsUtils", "currentServerMetrics", classes, into);
        replace("server.embedded.ZookeeperServeInfo", "getStatus", classes, into);
        replace("server.quorum.QuorumSSLTest", "createKeyPair", classes, into);
        // The mock only maps localhost to 127.0.0.1, and needs a library that patches the JDK.
        Weave.redefine(PACKAGE + "server.SSLHostnameVerificationTest", classes)
            .method(nameEndsWith("DNSMocks")).intercept(StubMethod.INSTANCE).make().saveIn(into);
        // Clients stay connected through an election, so the test can get here before the roles are next polled.
        Weave.redefine(PACKAGE + "test.ReconfigTest", classes)
            .visit(Advice.to(CurrentRoles.class, classes).on(named("getLeaderId"))).make().saveIn(into);
        signWithSha256("common.ssl.OCSPHandler", classes, into);
        signWithSha256("server.quorum.QuorumSSLTest$OCSPHandler", classes, into);
    }

    static final class CurrentRoles {
        @Advice.OnMethodEnter
        static void enter() {
            Members.learnRoles();
        }
    }

    /** Replaces a method with the one of the same name in this class. */
    private static void replace(String type, String method, ClassFileLocator classes, File into) throws Exception {
        Weave.redefine(PACKAGE + type, classes)
            .method(named(method)).intercept(MethodCall.invoke(WeaveTests.class.getMethod(method))).make().saveIn(into);
    }

    /** Oxkeeper rejects SHA-1 signatures (SE017). A constant pool string is its length and its text, and may change size. */
    private static void signWithSha256(String type, ClassFileLocator classes, File into) throws Exception {
        String bytes = new String(classes.locate(PACKAGE + type).resolve(), StandardCharsets.ISO_8859_1);
        Path file = into.toPath().resolve((PACKAGE + type).replace('.', '/') + ".class");
        Files.createDirectories(file.getParent());
        Files.writeString(file, bytes.replace("\013SHA1withRSA", "\015SHA256withRSA"), StandardCharsets.ISO_8859_1);
    }

    /** The numeric metrics of `mntr`, from all servers, as they would share them in one JVM. */
    public static Map<String, Object> currentServerMetrics() {
        Map<String, Object> metrics = new HashMap<>();
        for (String line : (Members.askAll("mntr") + ProcessFactory.askLatest("mntr")).split("\n")) {
            if (line.matches("zk_.*\t-?\\d+(\\.\\d+)?")) {
                String[] fields = line.substring("zk_".length()).split("\t");
                metrics.put(fields[0], fields[1].contains(".") ? (Object) Double.valueOf(fields[1]) : Long.valueOf(fields[1]));
            }
        }
        return metrics;
    }

    /** Uses `srvr` instead of JMX, where a standalone server also counts as the leader. */
    public static ServerInfo getStatus() throws ReflectiveOperationException {
        ServerInfo info = new ServerInfo();
        for (String name : new String[] {"leader", "standaloneMode"}) {
            Field field = ServerInfo.class.getDeclaredField(name);
            field.setAccessible(true);
            field.set(info, ProcessFactory.askLatest("srvr").contains("Mode: standalone"));
        }
        return info;
    }

    /** The original's 4096-bit keys are much slower to generate, and each case needs two. */
    public static KeyPair createKeyPair() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
        generator.initialize(2048);
        return generator.generateKeyPair();
    }
}
