import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RMap;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

/**
 * Redisson: a lock has one holder at a time, whether those who wait hear of its end by a message or ask again and again,
 * and a map keeps what was put. usage: Locks PORT...
 */
public final class Locks {
    private static final long LEASE_MS = 5000;
    private static final int CLIENTS = 2;

    private static final Map<String, Integer> put = new ConcurrentHashMap<>();
    private static final Holder told = new Holder();
    private static final Holder asking = new Holder();
    private static final AtomicInteger errors = new AtomicInteger();
    private static volatile Exception lastError;
    private static volatile String wrong;
    private static volatile boolean isOver;

    /** Who has a lock, as all here know it. */
    private static final class Holder {
        final AtomicLong until = new AtomicLong(Long.MIN_VALUE);
        final AtomicInteger taken = new AtomicInteger();
    }

    public static void main(String[] ports) throws Exception {
        List<RedissonClient> clients = new ArrayList<>();
        List<Thread> workers = new ArrayList<>();
        for (int number = 0; number < CLIENTS; number++) {
            RedissonClient client = connect(ports);
            clients.add(client);
            for (String name : List.of("one-" + number, "other-" + number)) {
                workers.add(new Thread(() -> work(client, name)));
            }
        }
        workers.forEach(Thread::start);
        Thread listener = new Thread(Locks::listen);
        listener.setDaemon(true);
        listener.start();
        for (Thread worker : workers) {
            worker.join();
        }
        Map<String, Integer> found = clients.get(0).<String, Integer>getMap("map").readAllMap();
        put.forEach((key, value) -> {
            if (found.getOrDefault(key, 0) < value) {
                wrong = key + " is " + found.get(key) + ", though " + value + " was put";
            }
        });
        clients.forEach(RedissonClient::shutdown);
        if (wrong != null || told.taken.get() == 0 || asking.taken.get() == 0) {
            System.out.println(wrong != null ? wrong : "nobody had a lock: " + lastError);
            System.exit(1);
        }
        System.out.printf(
            "a lock was taken %d times, a spin lock %d times, %d values were put, %d calls had an error%n",
            told.taken.get(), asking.taken.get(), put.values().stream().mapToInt(Integer::intValue).sum(), errors.get());
    }

    private static RedissonClient connect(String[] ports) {
        Config config = new Config();
        var servers = config.useSentinelServers().setMasterName("mymaster").setDatabase(7);
        servers.setMasterConnectionMinimumIdleSize(2).setSlaveConnectionMinimumIdleSize(2);
        servers.setSubscriptionConnectionMinimumIdleSize(1);
        for (String port : ports) {
            servers.addSentinelAddress("redis://127.0.0.1:" + port);
        }
        return Redisson.create(config);
    }

    private static void listen() {
        try {
            System.in.readAllBytes();
        } catch (java.io.IOException gone) {
            // Then it is over, too.
        }
        isOver = true;
    }

    private static void work(RedissonClient client, String name) {
        RLock lock = client.getLock("lock");
        RLock spinLock = client.getSpinLock("spin-lock");
        RMap<String, Integer> map = client.getMap("map");
        int value = 0;
        while (!isOver && wrong == null) {
            try {
                value++;
                map.fastPut(name, value);
                put.put(name, value);
                take(lock, told);
                take(spinLock, asking);
            } catch (RedisException | IllegalMonitorStateException error) {
                errors.incrementAndGet();
                lastError = error;
            } catch (InterruptedException error) {
                return;
            }
        }
    }

    /** It is ours until its lease ends, unless we return it. */
    private static void take(RLock lock, Holder holder) throws InterruptedException {
        long asked = System.nanoTime();
        if (!lock.tryLock(10_000, LEASE_MS, TimeUnit.MILLISECONDS)) {
            return;
        }
        long until = asked + TimeUnit.MILLISECONDS.toNanos(LEASE_MS);
        long others = holder.until.getAndSet(until);
        if (others > System.nanoTime()) {
            wrong = "two hold " + lock.getName();
        }
        if (holder.taken.incrementAndGet() == 1 && holder == told) {
            System.out.println("at work");
        }
        Thread.sleep((long) (10 * Math.random()));
        holder.until.compareAndSet(until, Long.MIN_VALUE);
        lock.unlock();
    }
}
