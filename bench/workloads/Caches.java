import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;

/** Threads share one session. Each updates its own node and waits until every CuratorCache has the new value. */
class Caches extends CuratorWorkload {
    private static final int THREADS = 32;
    private static final int CACHES = 6;
    private static final int VALUE_BYTES = 200;

    private final List<CuratorCache> caches = new ArrayList<>();
    private final Map<String, CountDownLatch> staleCaches = new ConcurrentHashMap<>();

    Caches(List<Integer> ports) throws Exception {
        super(ports);
        List<String> paths = createNumberedNodes(ROOT + "/setting-", THREADS, VALUE_BYTES);
        CuratorFramework writer = connect();
        paths.forEach(path -> tasks.add(() -> updateRepeatedly(writer, path)));

        CountDownLatch loading = new CountDownLatch(CACHES);
        while (caches.size() < CACHES) {
            CuratorCache cache = CuratorCache.builder(connect(), ROOT).withExceptionHandler(Driver::fail).build();
            cache.listenable().addListener(CuratorCacheListener.builder()
                .forInitialized(loading::countDown)
                .forChanges((before, after) -> staleCaches.get(after.getPath()).countDown())
                .build());
            cache.start();
            caches.add(cache);
        }
        loading.await();
    }

    private void updateRepeatedly(CuratorFramework writer, String path) throws Exception {
        byte[] value = new byte[VALUE_BYTES];
        do {
            CountDownLatch stale = new CountDownLatch(CACHES);
            staleCaches.put(path, stale);
            value[0]++;
            writer.setData().forPath(path, value);
            stale.await();

            for (CuratorCache cache : caches) {
                if (!Arrays.equals(value, cache.get(path).orElseThrow().getData())) {
                    throw new AssertionError("a cache has the wrong value of " + path);
                }
            }
        } while (countAndContinue());
    }
}
