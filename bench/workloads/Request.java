import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs.OpCode;
import org.apache.zookeeper.ZooDefs.Perms;

/** An encoded request, which can be sent many times. */
record Request(int opcode, byte[] body) {
    static final Request CLOSE_SESSION = new Request(OpCode.closeSession, new byte[0]);
    private static final int ANY_VERSION = -1;
    private static final ByteBuffer SCRATCH = ByteBuffer.allocate(1 << 20);

    static Request create(String path, int size, CreateMode mode) {
        return encode(OpCode.create, path, new byte[size], 1, Perms.ALL, "world", "anyone", mode.toFlag());
    }

    static Request delete(String path) {
        return encode(OpCode.delete, path, ANY_VERSION);
    }

    static Request setData(String path, int size) {
        return encode(OpCode.setData, path, new byte[size], ANY_VERSION);
    }

    static Request check(String path, int version) {
        return encode(OpCode.check, path, version);
    }

    static Request exists(String path) {
        return encode(OpCode.exists, path, false);
    }

    static Request getData(String path, boolean watch) {
        return encode(OpCode.getData, path, watch);
    }

    static Request getChildren(String path, boolean watch) {
        return encode(OpCode.getChildren2, path, watch);
    }

    static Request multi(List<Request> operations) {
        return encode(OpCode.multi, operations, -1, true, -1);
    }

    private static Request encode(int opcode, Object... fields) {
        SCRATCH.clear();
        put(List.of(fields));

        byte[] body = new byte[SCRATCH.position()];
        SCRATCH.get(0, body);
        return new Request(opcode, body);
    }

    private static void put(Object field) {
        if (field instanceof Integer number) {
            SCRATCH.putInt(number);
        } else if (field instanceof Boolean flag) {
            SCRATCH.put((byte) (flag ? 1 : 0));
        } else if (field instanceof String text) {
            put(text.getBytes(StandardCharsets.UTF_8));
        } else if (field instanceof byte[] data) {
            SCRATCH.putInt(data.length).put(data);
        } else if (field instanceof Request operation) {
            put(List.of(operation.opcode, false, -1));
            SCRATCH.put(operation.body);
        } else {
            ((List<?>) field).forEach(Request::put);
        }
    }
}
