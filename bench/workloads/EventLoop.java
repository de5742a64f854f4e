import java.io.EOFException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.apache.zookeeper.ZooDefs.OpCode;

/** A minimal client that runs all sessions on one thread. The Java client would take more CPU than the servers. */
class EventLoop {
    private static final int EVENT_XID = -1;
    // Sessions send no pings.
    private static final int SESSION_TIMEOUT_MS = 3_600_000;
    // Shared by all sessions, so that it stays in the CPU's cache.
    private static final ByteBuffer INPUT = ByteBuffer.allocateDirect(1 << 20);

    private final Selector selector;
    private final Queue<Session> unflushed = new ArrayDeque<>();
    private int inFlight;

    EventLoop() throws IOException {
        selector = Selector.open();
    }

    void awaitResponses() throws IOException {
        runUntil(() -> inFlight == 0);
    }

    void runUntil(BooleanSupplier isDone) throws IOException {
        while (!isDone.getAsBoolean()) {
            while (!unflushed.isEmpty()) {
                unflushed.remove().flush();
            }

            selector.select();
            for (SelectionKey key : selector.selectedKeys()) {
                Session session = (Session) key.attachment();
                if (key.isWritable()) {
                    session.flush();
                }
                if (key.isReadable()) {
                    session.receive();
                }
            }
            selector.selectedKeys().clear();
        }
    }

    void close() throws IOException {
        selector.close();
    }

    class Session {
        Runnable onWatchEvent = () -> {};

        private final SocketChannel channel;
        private final SelectionKey key;
        private final Queue<Consumer<ByteBuffer>> handlers = new ArrayDeque<>();
        private ByteBuffer output = ByteBuffer.allocate(1024);
        private byte[] partialFrame = {};
        private int lastXid;
        private boolean isClosed;

        /** The session is usable after {@link EventLoop#awaitResponses}. */
        Session(int port) throws IOException {
            channel = SocketChannel.open(new InetSocketAddress("127.0.0.1", port));
            channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
            key = channel.configureBlocking(false).register(selector, SelectionKey.OP_READ, this);

            // Protocol version, last zxid, timeout, session ID, password and read-only flag.
            startFrame(45, response -> Driver.expect("session timeout", SESSION_TIMEOUT_MS, response.getInt(4)));
            output.putInt(0).putLong(0).putInt(SESSION_TIMEOUT_MS).putLong(0).putInt(16).put(new byte[16]).put((byte) 0);
        }

        /** The request must succeed. The response's body is valid only during the callback. */
        void send(Request request, Consumer<ByteBuffer> callback) {
            int xid = ++lastXid;
            startFrame(8 + request.body().length, response -> {
                Driver.expect("xid", xid, response.getInt(0));
                Driver.expect("error code", 0, response.getInt(12));
                if (request.opcode() == OpCode.multi && response.getInt(16) == OpCode.error) {
                    throw new AssertionError("a multi failed");
                }
                callback.accept(response.position(16));
            });
            output.putInt(xid).putInt(request.opcode()).put(request.body());
        }

        void close() {
            onWatchEvent = () -> {};
            send(Request.CLOSE_SESSION, response -> isClosed = true);
        }

        private void startFrame(int length, Consumer<ByteBuffer> handler) {
            if (output.position() == 0) {
                unflushed.add(this);
            }
            if (output.remaining() < 4 + length) {
                output = ByteBuffer.allocate(2 * output.capacity() + length).put(output.flip());
            }

            output.putInt(length);
            handlers.add(handler);
            inFlight++;
        }

        private void flush() throws IOException {
            channel.write(output.flip());
            key.interestOps(SelectionKey.OP_READ | (output.hasRemaining() ? SelectionKey.OP_WRITE : 0));
            output.compact();
        }

        private void receive() throws IOException {
            if (channel.read(INPUT.clear().put(partialFrame)) < 0) {
                throw new EOFException("the server closed " + channel);
            }

            INPUT.flip();
            while (INPUT.remaining() >= 4 && INPUT.remaining() - 4 >= INPUT.getInt(INPUT.position())) {
                int length = INPUT.getInt();
                dispatch(INPUT.slice(INPUT.position(), length));
                INPUT.position(INPUT.position() + length);
            }

            partialFrame = new byte[INPUT.remaining()];
            INPUT.get(partialFrame);
            if (isClosed) {
                channel.close();
            }
        }

        private void dispatch(ByteBuffer frame) {
            if (frame.getInt(0) == EVENT_XID) {
                onWatchEvent.run();
            } else {
                inFlight--;
                handlers.remove().accept(frame);
            }
        }
    }
}
