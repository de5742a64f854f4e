import java.util.Arrays;
import java.util.List;
import java.util.Scanner;

/**
 * The client of bench/applications.py. It runs all rounds, so that its own code stays compiled.
 *
 * <p>It responds to each input line with one line, and exits with status 1 on any error:
 * <pre>
 * open WORKLOAD PORT...    ok
 * run SECONDS              OPERATIONS ELAPSED_SECONDS
 * close                    ok
 * </pre>
 */
public class Driver {
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));

        Scanner input = new Scanner(System.in);
        Workload workload = null;
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split(" ");
            switch (words[0]) {
                case "open" -> {
                    List<Integer> ports = Arrays.stream(words).skip(2).map(Integer::valueOf).toList();
                    workload = open(words[1], ports);
                    System.out.println("ok");
                }
                case "run" -> {
                    long start = System.nanoTime();
                    long operations = workload.runFor(Double.parseDouble(words[1]));
                    System.out.println(operations + " " + (System.nanoTime() - start) / 1e9);
                }
                case "close" -> {
                    workload.close();
                    System.out.println("ok");
                }
                default -> throw new IllegalArgumentException("unknown command " + words[0]);
            }
        }
    }

    private static Workload open(String name, List<Integer> ports) throws Exception {
        return switch (name) {
            case "locks" -> new Locks(ports);
            case "caches" -> new Caches(ports);
            case "inserts" -> new Inserts(ports);
            case "fan-out" -> new FanOut(ports);
            case "discovery" -> new Discovery(ports);
            default -> new ReadShare(ports, Integer.parseInt(name.replace("reads-", "")));
        };
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    /** Exits instead of throwing, because Curator only logs the exceptions of listeners. */
    static void expect(String what, long expected, long actual) {
        if (actual != expected) {
            fail(new AssertionError(what + ": expected " + expected + ", got " + actual));
        }
    }
}
