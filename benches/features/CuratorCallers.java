import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.transaction.CuratorOp;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicValue;
import org.apache.curator.framework.recipes.barriers.DistributedBarrier;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessMultiLock;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.queue.DistributedQueue;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZKUtil;

/** The callers of src/callers.rs, with Curator and a thread for each. The arguments are the servers. src/messages.rs has the requests. */
public class CuratorCallers {
    static final byte[] SMALL = new byte[100];
    static final QueueSerializer<byte[]> BYTES = new QueueSerializer<>() {
        public byte[] serialize(byte[] item) { return item; }
        public byte[] deserialize(byte[] item) { return item; }
    };

    static String[] servers;

    final String feature, path, shared;
    final int callers, size;
    final List<CuratorFramework> clients = new ArrayList<>();
    final List<FutureTask<Long>> tasks = new ArrayList<>();
    final CountDownLatch armed, started = new CountDownLatch(1);
    final AtomicInteger holders = new AtomicInteger();
    final AtomicLong lastEnd = new AtomicLong();
    volatile long deadline;

    CuratorCallers(String request) {
        feature = field(request, "feature");
        path = field(request, "path");
        shared = path + "/shared";
        callers = Integer.parseInt(field(request, "callers"));
        size = Integer.parseInt(field(request, "size"));
        armed = new CountDownLatch(callers);
    }

    public static void main(String[] arguments) throws Exception {
        servers = arguments;
        var client = connect(0);
        var lines = new BufferedReader(new InputStreamReader(System.in));
        CuratorCallers turn = null;
        try {
            for (var request = lines.readLine(); request != null; request = lines.readLine()) {
                var answer = "null";
                if (request.startsWith("[\"Prepare")) (turn = new CuratorCallers(request)).prepare(client);
                else if (request.startsWith("[\"Arm")) turn.arm(Integer.parseInt(field(request, "clients")));
                else if (request.startsWith("[\"Run")) answer = turn.run(Double.parseDouble(field(request, "seconds")));
                else turn.finish(client, Long.parseLong(field(request, "Finish")));
                System.out.println(answer);
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        // Curator's threads would keep the process running.
        System.exit(1);
    }

    static String field(String request, String name) {
        return Pattern.compile('"' + name + "\":\"?([^\",}]*)").matcher(request).results().findFirst().orElseThrow().group(1);
    }

    static void check(boolean holds, String what) {
        if (!holds) throw new IllegalStateException(what);
    }

    static CuratorFramework connect(int number) throws Exception {
        var client = CuratorFrameworkFactory.builder().connectString(servers[number % servers.length]).ensembleTracker(false)
            .retryPolicy(new RetryForever(100)).build();
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static void sync(CuratorFramework client, String path) throws Exception {
        var synced = new CountDownLatch(1);
        client.sync().inBackground((unused, event) -> synced.countDown()).forPath(path);
        synced.await();
    }

    void prepare(CuratorFramework client) throws Exception {
        client.create().forPath(path);
        if (!List.of("Children", "OpenMirror", "Consumer", "Group").contains(feature)) return;
        client.create().forPath(shared);
        for (int first = 0; first < size; first += 100) {
            var creates = new ArrayList<CuratorOp>();
            var data = feature.equals("Consumer") ? item() : SMALL;
            while (creates.size() < 100) {
                creates.add(client.transactionOp().create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath(shared + "/queue-", data));
            }
            client.transaction().forOperations(creates);
        }
    }

    /** Returns an item as a queue stores it: a version, the item's opcode, length and data, and the opcode for the end. */
    static byte[] item() {
        return java.nio.ByteBuffer.allocate(SMALL.length + 10).putInt(0x10001).put((byte) 1).putInt(SMALL.length).put(SMALL).put((byte) 2).array();
    }

    void arm(int clientCount) throws Exception {
        for (int index = 0; index < Math.min(clientCount, callers); index++) {
            clients.add(connect(index));
            sync(clients.get(index), path);
        }
        for (int number = 0; number < callers; number++) {
            var caller = new Caller(clients.get(number % clientCount), number);
            tasks.add(new FutureTask<>(caller::run));
            new Thread(tasks.get(number)).start();
        }
        armed.await();
    }

    String run(double seconds) throws Exception {
        long began = System.nanoTime(), calls = 0;
        deadline = began + (long) (seconds * 1e9);
        started.countDown();
        for (var task : tasks) calls += task.get();
        // Closing a client takes a tenth of a second.
        var closing = clients.stream().map(client -> new Thread(client::close)).toList();
        closing.forEach(Thread::start);
        for (var thread : closing) thread.join();
        return "[" + calls + "," + (lastEnd.get() - began) / 1e9 + "]";
    }

    void finish(CuratorFramework client, long calls) throws Exception {
        sync(client, path);
        long found = switch (feature) {
            case "Counter" -> new DistributedAtomicLong(client, shared, new RetryForever(1)).get().postValue();
            case "Put", "BoundedPut" -> client.checkExists().forPath(shared).getNumChildren();
            default -> calls;
        };
        check(found == calls, "the tree shows " + found + ", but should show " + calls);
        // Containers may vanish meanwhile, which ends a deletion.
        while (client.checkExists().forPath(path) != null) {
            try {
                ZKUtil.deleteRecursive(client.getZookeeperClient().getZooKeeper(), path, 500);
            } catch (org.apache.zookeeper.KeeperException.NoNodeException vanished) {
                continue;
            }
        }
    }

    interface Call {
        void make() throws Exception;
    }

    class Caller {
        final CuratorFramework client;
        final int number;
        final String own;
        final byte[] data = new byte[size];
        long calls;

        Caller(CuratorFramework client, int number) {
            this.client = client;
            this.number = number;
            own = path + "/own-" + number;
        }

        void awaitStart() throws Exception {
            armed.countDown();
            started.await();
        }

        void repeat(Call call) throws Exception {
            awaitStart();
            do {
                calls++;
                call.make();
            } while (feature.equals("DoubleBarrier") ? calls < Math.max(100 / callers, 2) : System.nanoTime() < deadline);
            lastEnd.accumulateAndGet(System.nanoTime(), Math::max);
        }

        /** Sets `key` in one of `period` calls, and gets it in the others. */
        void mix(String key, int period) throws Exception {
            client.create().orSetData().forPath(key, data);
            repeat(() -> {
                if ((calls + number) % period == 0) client.setData().forPath(key, data);
                else check(Arrays.equals(client.getData().forPath(key), data), "the data differs");
            });
        }

        void hold(int limit) {
            check(holders.getAndIncrement() < limit, "there are more than " + limit + " holders");
            holders.decrementAndGet();
        }

        void repeat(InterProcessLock lock, int limit) throws Exception {
            repeat(() -> {
                lock.acquire();
                hold(limit);
                lock.release();
            });
        }

        /** Returns a started cache that has read its nodes. */
        CuratorCache cache(String at, CuratorCacheListener listener) throws Exception {
            var cache = CuratorCache.build(client, at);
            var loaded = new CountDownLatch(1);
            cache.listenable().addListener(CuratorCacheListener.builder().forAll(listener).forInitialized(loaded::countDown).build());
            cache.start();
            loaded.await();
            return cache;
        }

        QueueBuilder<byte[]> queue(QueueConsumer<byte[]> consumer) {
            return QueueBuilder.builder(client, consumer, BYTES, shared).putInBackground(false);
        }

        long run() throws Exception {
            client.create().forPath(own, data);
            switch (feature) {
                case "Get" -> repeat(() -> check(Arrays.equals(client.getData().forPath(own), data), "the data differs"));
                case "LinearizableGet" -> repeat(() -> {
                    client.sync().forPath(own);
                    client.getData().forPath(own);
                });
                case "Set" -> repeat(() -> client.setData().forPath(own, data));
                case "MixedOwnKeys" -> mix(own, 2);
                case "MixedOneKey" -> mix(shared, 2);
                case "MostlyGets" -> mix(shared, 20);
                case "CreateAndDelete" -> repeat(() -> client.delete().forPath(client.create().forPath(own + "/child", data)));
                case "Multi" -> repeat(() -> {
                    var sets = new ArrayList<CuratorOp>();
                    while (sets.size() < 10) sets.add(client.transactionOp().setData().forPath(own, data));
                    client.transaction().forOperations(sets);
                });
                case "Watch" -> repeat(() -> {
                    var fired = new CountDownLatch(1);
                    client.getData().usingWatcher((Watcher) event -> fired.countDown()).forPath(own);
                    client.setData().forPath(own, SMALL);
                    fired.await();
                });
                case "Children" -> repeat(() -> check(client.getChildren().forPath(shared).size() == size, "children are missing"));
                case "Lock" -> repeat(new InterProcessMutex(client, shared), 1);
                case "FreeLock" -> repeat(new InterProcessMutex(client, own), callers);
                case "ReadLock" -> repeat(new InterProcessReadWriteLock(client, shared).readLock(), callers);
                case "MultiLock" ->
                    repeat(new InterProcessMultiLock(client, IntStream.range(0, 5).mapToObj(index -> own + "/" + index).toList()), callers);
                case "Leadership" -> repeat(() -> {
                    try (var latch = new LeaderLatch(client, shared)) {
                        latch.start();
                        latch.await();
                        hold(1);
                    }
                });
                case "Semaphore", "TightSemaphore" -> {
                    int permits = feature.equals("Semaphore") ? 100 : 3;
                    var semaphore = new InterProcessSemaphoreV2(client, shared, permits);
                    repeat(() -> {
                        try (var lease = semaphore.acquire()) {
                            hold(permits);
                        }
                    });
                }
                case "Counter" -> {
                    var counter = new DistributedAtomicLong(client, shared, new RetryForever(1));
                    repeat(() -> check(counter.increment().succeeded(), "an addition has failed"));
                }
                case "SharedValue" -> {
                    var value = new DistributedAtomicValue(client, shared, new RetryForever(1));
                    repeat(() -> check(value.trySet(data).succeeded(), "an update has failed"));
                }
                case "Put", "BoundedPut" -> {
                    try (var queue = (feature.equals("Put") ? queue(null) : queue(null).maxItems(10_000_000)).buildQueue()) {
                        queue.start();
                        repeat(() -> queue.put(data));
                    }
                }
                case "Consumer" -> consume();
                case "Barrier" -> {
                    var barrier = new DistributedBarrier(client, own + "/barrier");
                    repeat(() -> {
                        barrier.setBarrier();
                        barrier.removeBarrier();
                        barrier.waitOnBarrier();
                    });
                }
                case "DoubleBarrier" -> repeat(() -> {
                    var barrier = new DistributedDoubleBarrier(client, shared + "-" + calls, callers);
                    barrier.enter();
                    barrier.leave();
                });
                case "OpenMirror" -> repeat(() -> {
                    try (var cache = cache(shared, (type, old, node) -> {})) {
                        check(cache.size() >= size, "nodes are missing");
                    }
                });
                case "Config" -> {
                    var changes = new Semaphore(0);
                    try (var cache = cache(own, (type, old, node) -> changes.release())) {
                        changes.drainPermits();
                        repeat(() -> {
                            client.setData().forPath(own, SMALL);
                            changes.acquire();
                        });
                    }
                }
                case "Group" -> {
                    var seen = new Semaphore(0);
                    var prefix = shared + own.substring(path.length()) + "-";
                    CuratorCacheListener listener = (type, old, node) -> {
                        if (type == CuratorCacheListener.Type.NODE_CREATED && node.getPath().startsWith(prefix)) seen.release();
                    };
                    try (var members = cache(shared, listener)) {
                        repeat(() -> {
                            var member = client.create().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath(prefix, SMALL);
                            seen.acquire();
                            client.delete().forPath(member);
                        });
                    }
                }
                default -> throw new IllegalArgumentException(feature);
            }
            return calls;
        }

        /** Like quorate's, a queue with a lock path removes an item only after it was processed. */
        void consume() throws Exception {
            var queue = new CompletableFuture<DistributedQueue<byte[]>>();
            var done = new AtomicLong();
            var consumer = new QueueConsumer<byte[]>() {
                public void consumeMessage(byte[] item) throws Exception {
                    if (System.nanoTime() >= deadline) return;
                    queue.get().put(item);
                    done.incrementAndGet();
                    lastEnd.accumulateAndGet(System.nanoTime(), Math::max);
                }

                public void stateChanged(CuratorFramework unused, ConnectionState state) {}
            };
            try (var built = queue(consumer).lockPath(path + "/locks").buildQueue()) {
                queue.complete(built);
                awaitStart();
                built.start();
                Thread.sleep(Math.max(0, (deadline - System.nanoTime()) / 1_000_000));
                lastEnd.accumulateAndGet(deadline, Math::max);
            }
            calls = done.get();
        }
    }
}
