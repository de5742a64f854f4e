package oxkeeper;

import static net.bytebuddy.matcher.ElementMatchers.named;
import static net.bytebuddy.matcher.ElementMatchers.takesArguments;
import static net.bytebuddy.matcher.ElementMatchers.takesNoArguments;

import java.io.File;
import java.net.ConnectException;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.dynamic.DynamicType;
import net.bytebuddy.dynamic.scaffold.TypeValidation;
import net.bytebuddy.pool.TypePool;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;
import org.apache.zookeeper.server.admin.AdminServer;
import org.apache.zookeeper.server.admin.DummyAdminServer;
import org.apache.zookeeper.server.quorum.Members;
import org.apache.zookeeper.server.quorum.QuorumPeer;
import org.apache.zookeeper.server.quorum.QuorumPeer.ServerState;

/**
 * Writes QuorumPeer and ServerCnxnFactory once more, as the class path has them, with a process in place of what they would run
 * themselves. What comes out stands before ZooKeeper's jar on the class path of the tests.
 */
public final class Weave {
    private Weave() {
    }

    public static void main(String[] args) throws Exception {
        ClassFileLocator classes = ClassFileLocator.ForClassLoader.of(Weave.class.getClassLoader());
        DynamicType.Builder<?> peer = redefine("org.apache.zookeeper.server.quorum.QuorumPeer", classes);
        for (String method : new String[] {"startServerCnxnFactory", "startLeaderElection", "startJvmPauseMonitor"}) {
            peer = peer.visit(Advice.to(Nothing.class, classes).on(named(method).and(takesNoArguments())));
        }
        peer.visit(Advice.to(Start.class, classes).on(named("loadDataBase")))
            .visit(Advice.to(Run.class, classes).on(named("run").and(takesNoArguments())))
            .visit(Advice.to(Shutdown.class, classes).on(named("shutdown").and(takesNoArguments())))
            .visit(Advice.to(Suspend.class, classes).on(named("setSuspended")))
            .visit(Advice.to(State.class, classes).on(named("getPeerState")))
            .visit(Advice.to(Active.class, classes).on(named("getActiveServer")))
            .visit(Advice.to(LastZxid.class, classes).on(named("getLastLoggedZxid")))
            .make()
            .saveIn(new File(args[0]));
        redefine("org.apache.zookeeper.test.ClientBase", classes)
            .visit(Advice.to(Roles.class, classes).on(named("waitForServerUp").and(takesArguments(4))))
            .make()
            .saveIn(new File(args[0]));
        redefine("org.apache.zookeeper.server.ServerCnxnFactory", classes)
            .visit(Advice.to(Factory.class, classes).on(named("createFactory").and(takesNoArguments())))
            .make()
            .saveIn(new File(args[0]));
        // The QuorumPeer object would delete zoo.cfg.dynamic.next before the process has read it.
        redefine("org.apache.zookeeper.server.quorum.QuorumPeerConfig", classes)
            .visit(Advice.to(Nothing.class, classes).on(named("deleteFile")))
            .make()
            .saveIn(new File(args[0]));
        redefine("org.apache.zookeeper.client.FourLetterWordMain", classes)
            .visit(Advice.to(Probe.class, classes).on(named("send4LetterWord")))
            .make()
            .saveIn(new File(args[0]));
        weaveAdminServer(classes, new File(args[0]));
        WeaveTests.weave(classes, new File(args[0]));
    }

    /** Jetty must never respond in place of the process. */
    private static void weaveAdminServer(ClassFileLocator classes, File into) throws Exception {
        String admin = "org.apache.zookeeper.server.admin.";
        redefine(admin + "AdminServerFactory", classes)
            .visit(Advice.to(NoJetty.class, classes).on(named("createAdminServer")))
            .make()
            .saveIn(into);
        redefine(admin + "JettyAdminServer", classes)
            .visit(Advice.to(AdminStart.class, classes).on(named("start")))
            .visit(Advice.to(AdminShutdown.class, classes).on(named("shutdown")))
            .make()
            .saveIn(into);
        redefine(admin + "SnapshotAndRestoreCommandTest", classes)
            .visit(Advice.to(AdminRequest.class, classes).on(named("sendSnapshotRequest").or(named("sendRestoreRequest"))))
            .visit(Advice.to(Restored.class, classes).on(named("performRestoreAndValidate")))
            .make()
            .saveIn(into);
        redefine("org.apache.zookeeper.server.quorum.QuorumPeerTestBase$Servers", classes)
            .visit(Advice.to(AfterRestore.class, classes).on(named("restartClient")))
            .make()
            .saveIn(into);
    }

    static final class Restored {
        @Advice.OnMethodExit
        static void exit() {
            AdminProcess.restored = true;
        }
    }

    static final class AfterRestore {
        @Advice.OnMethodEnter
        static void enter(@Advice.Argument(0) int index, @Advice.FieldValue("clientPorts") int[] ports) throws Exception {
            if (AdminProcess.restored) {
                AdminProcess.waitFor(ports[index]);
            }
        }
    }

    static final class NoJetty {
        @Advice.OnMethodExit
        static void exit(@Advice.Return(readOnly = false) AdminServer server) {
            server = new DummyAdminServer();
        }
    }

    static final class AdminStart {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter(@Advice.FieldValue("zkServer") ZooKeeperServer server) throws Exception {
            AdminProcess.start(server);
            return true;
        }
    }

    static final class AdminShutdown {
        @Advice.OnMethodEnter
        static void enter() {
            AdminProcess.stop();
        }
    }

    static final class AdminRequest {
        @Advice.OnMethodEnter
        static void enter() throws Exception {
            AdminProcess.applySettings();
        }
    }

    static DynamicType.Builder<?> redefine(String name, ClassFileLocator classes) {
        return new ByteBuddy().with(TypeValidation.DISABLED).redefine(TypePool.Default.of(classes).describe(name).resolve(), classes);
    }

    static final class Nothing {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter() {
            return true;
        }
    }

    /** Whatever factory a test asks for by name, it gets the one whose servers are processes. */
    static final class Factory {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static ServerCnxnFactory enter() {
            return new ProcessFactory();
        }

        @Advice.OnMethodExit
        static void exit(@Advice.Enter ServerCnxnFactory made, @Advice.Return(readOnly = false) ServerCnxnFactory given) {
            given = made;
        }
    }

    static final class Start {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter(@Advice.This QuorumPeer peer) {
            Members.start(peer);
            return true;
        }
    }

    static final class Run {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter(@Advice.This QuorumPeer peer) {
            Members.run(peer);
            return true;
        }
    }

    static final class Shutdown {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter(@Advice.This QuorumPeer peer) {
            Members.shutdown(peer);
            return true;
        }
    }

    static final class Suspend {
        @Advice.OnMethodEnter
        static void enter(@Advice.This QuorumPeer peer, @Advice.Argument(0) boolean suspended) throws Exception {
            Members.suspend(peer, suspended);
        }
    }

    /** The client's TLS probe has no handshake timeout, and would hang on a paused process. */
    static final class Probe {
        @Advice.OnMethodEnter
        static void enter(@Advice.Argument(1) int port) throws ConnectException {
            if (Members.isSuspended(port)) {
                throw new ConnectException("the server is paused");
            }
        }
    }

    static final class LastZxid {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter() {
            return true;
        }

        @Advice.OnMethodExit
        static void exit(@Advice.This QuorumPeer peer, @Advice.Return(readOnly = false) long zxid) {
            zxid = Members.lastZxid(peer);
        }
    }

    static final class Active {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter() {
            return true;
        }

        @Advice.OnMethodExit
        static void exit(@Advice.This QuorumPeer peer, @Advice.Return(readOnly = false) ZooKeeperServer server) {
            server = Members.server(peer);
        }
    }

    static final class Roles {
        @Advice.OnMethodExit
        static void exit() {
            Members.learnRoles();
        }
    }

    static final class State {
        @Advice.OnMethodExit
        static void exit(@Advice.This QuorumPeer peer, @Advice.Return(readOnly = false) ServerState state) {
            ServerState told = Members.state(peer);
            if (told != null) {
                state = told;
            }
        }
    }
}
