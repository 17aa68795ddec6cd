import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * The load of queues.py: one producer thread, and workers that acknowledge each job at once.
 *
 * <p>Reads one command per line, each followed by NAME=VALUE options of which "queue" names the
 * queue, and prints one line of JSON for each:
 *
 * <pre>
 * open       create the queue, and send jobs until every worker has had one
 * fill       hold the workers, and send jobs at full speed
 * drain      let the workers process those jobs
 * flow       send and process jobs at full speed
 * latency    send jobs at a low rate
 * leader     print the id of the broker that leads the first partition
 * failover   kill a process while sending jobs at a low rate
 * close      stop the clients
 * join       see GroupJoin
 * </pre>
 *
 * <p>Any error ends the process with exit code 1. So does a job that is never delivered, and in an
 * ordered queue a job that overtakes an earlier one of its key.
 */
public final class QueueLoad {
    private static final long SECOND = JavaLoad.SECOND;
    private static final int JOB_SIZE = 1024;
    private static final int KEYS = 10_000;

    /** At full speed, the producer is at most this many jobs ahead. */
    private static final int WINDOW = 20_000;

    /** Jobs for each second of a run, so that a backlog is far larger than any prefetch. */
    private static final int LEAST_BACKLOG = 30_000;

    /** Time between jobs at the low rate. */
    private static final long INTERVAL = SECOND / 200;

    private final JobQueue queue;
    private final boolean ordered;
    private final List<Worker> workers = new ArrayList<>();

    /** Starts with the time at which the job was due, its number and its key. */
    private final ByteBuffer job = ByteBuffer.allocate(JOB_SIZE);

    private int sent;
    private final AtomicLong confirmed = new AtomicLong();
    private final AtomicLong acknowledged = new AtomicLong();

    /** Processed jobs whose acknowledgement has no outcome yet. */
    private final AtomicLong unanswered = new AtomicLong();

    private volatile CountDownLatch hold = new CountDownLatch(0);
    private volatile boolean stopped;
    private volatile long killedAt = Long.MAX_VALUE;
    private volatile long resumedAt;

    // These three are guarded by `this`.
    private final BitSet delivered = new BitSet();
    private final int[] latestOfKey = new int[KEYS];
    private Histogram latency = new Histogram();

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> JavaLoad.fail(error));
        var input = new BufferedReader(new InputStreamReader(System.in));
        var loads = new HashMap<String, QueueLoad>();
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            var options = JavaLoad.options(words);
            long duration = (long) (Double.parseDouble(options.get("seconds")) * SECOND);
            QueueLoad load = loads.get(options.get("queue"));
            Map<String, Object> figures = Map.of();
            switch (words[0]) {
                case "open" -> loads.put(options.get("queue"), new QueueLoad(options));
                case "fill" -> load.fill(duration);
                case "drain" -> figures = load.drain();
                case "flow" -> figures = load.flow(duration);
                case "latency" -> figures = load.latency(duration);
                case "leader" -> figures = Map.of("leader", load.queue.leader());
                case "failover" -> figures = load.failover(Long.parseLong(options.get("pid")));
                case "close" -> load.close();
                case "join" -> figures = new GroupJoin(options).run();
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
            var fields = new ArrayList<String>();
            figures.forEach((name, value) -> fields.add('"' + name + "\": " + value));
            System.out.println("{" + String.join(", ", fields) + "}");
        }
        System.exit(0);
    }

    private QueueLoad(Map<String, String> options) throws Exception {
        String bootstrap = options.get("bootstrap");
        String name = options.get("queue");
        int partitions = Integer.parseInt(options.get("partitions"));
        ordered = options.get("kind").equals("ordered");
        queue =
                options.get("kind").equals("quorum")
                        ? new QuorumQueue(bootstrap, name, partitions, name.endsWith("failover"))
                        : new ShareQueue(bootstrap, name, partitions, ordered);
        ThreadLocalRandom.current().nextBytes(job.array());
        Arrays.fill(latestOfKey, -1);
        while (workers.size() < Integer.parseInt(options.get("workers"))) {
            workers.add(new Worker(workers.size()));
        }
        workers.forEach(Thread::start);
        long deadline = System.nanoTime() + JavaLoad.TIMEOUT;
        while (workers.stream().anyMatch(it -> !it.hasWorked)) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("a worker has received no job");
            }
            sendAtFullSpeed(SECOND / 100, confirmed);
            Thread.sleep(100);
        }
        // A broker that had not seen the group's configs yet may have started after some of these.
        synchronized (this) {
            delivered.set(0, sent);
        }
        sendAtLowRate(SECOND, () -> false);
        finish();
    }

    private void send(long due, boolean linger) throws Exception {
        int key = ThreadLocalRandom.current().nextInt(KEYS);
        job.putLong(0, due).putInt(8, sent++).putInt(12, key);
        // Both clients copy the job before they return.
        queue.send(key, job.array(), linger, confirmed::incrementAndGet);
    }

    private void sendAtFullSpeed(long duration, AtomicLong completed) throws Exception {
        long end = System.nanoTime() + duration;
        for (long now = System.nanoTime(); now < end; now = System.nanoTime()) {
            if (sent - completed.get() < WINDOW) {
                send(now, true);
            } else {
                LockSupport.parkNanos(SECOND / 1000);
            }
        }
    }

    private void sendAtLowRate(long duration, BooleanSupplier isDone) throws Exception {
        long begin = System.nanoTime();
        for (long due = begin; due < begin + duration && !isDone.getAsBoolean(); due += INTERVAL) {
            for (long now = System.nanoTime(); now < due; now = System.nanoTime()) {
                LockSupport.parkNanos(due - now);
            }
            send(due, false);
        }
    }

    private void await(String what, BooleanSupplier isDone) throws InterruptedException {
        for (long deadline = System.nanoTime() + JavaLoad.TIMEOUT; !isDone.getAsBoolean(); ) {
            if (System.nanoTime() > deadline) {
                String counts = sent + " sent, " + acknowledged + " acknowledged";
                throw new IllegalStateException("not every job was " + what + ": " + counts);
            }
            Thread.sleep(2);
        }
    }

    private synchronized boolean isAllDelivered() {
        return delivered.nextClearBit(0) == sent;
    }

    private void finish() throws InterruptedException {
        await("delivered", this::isAllDelivered);
        await("acknowledged", () -> unanswered.get() <= 0);
        // Failed acknowledgements and redeliveries must not count in the next run.
        acknowledged.set(sent);
    }

    private void fill(long duration) throws Exception {
        hold = new CountDownLatch(1);
        long least = sent + LEAST_BACKLOG * duration / SECOND;
        sendAtFullSpeed(duration, confirmed);
        while (sent < least) {
            sendAtFullSpeed(SECOND / 10, confirmed);
        }
        await("confirmed", () -> confirmed.get() == sent);
    }

    /** A worker's last acknowledgement waits for an empty fetch, so the end is not timed. */
    private Map<String, Object> drain() throws InterruptedException {
        long before = acknowledged.get();
        long jobs = sent - before;
        long begin = System.nanoTime();
        hold.countDown();
        await("acknowledged", () -> acknowledged.get() - before >= jobs * 4 / 5);
        long rate = (acknowledged.get() - before) * SECOND / (System.nanoTime() - begin);
        finish();
        return Map.of("jobs", jobs, "jobs_per_second", rate);
    }

    private Map<String, Object> flow(long duration) throws Exception {
        int first = sent;
        sendAtFullSpeed(SECOND, acknowledged);
        long before = acknowledged.get();
        long begin = System.nanoTime();
        sendAtFullSpeed(duration, acknowledged);
        long rate = (acknowledged.get() - before) * SECOND / (System.nanoTime() - begin);
        finish();
        return Map.of("jobs", sent - first, "jobs_per_second", rate);
    }

    private Map<String, Object> latency(long duration) throws Exception {
        int first = sent;
        sendAtLowRate(SECOND, () -> false);
        var measured = new Histogram();
        synchronized (this) {
            latency = measured;
        }
        sendAtLowRate(duration, () -> false);
        finish();
        return Map.of(
                "jobs", sent - first,
                "p50_ms", measured.milliseconds(0.5),
                "p99_ms", measured.milliseconds(0.99));
    }

    /** Work has resumed when a worker acknowledges after it has had a job from after the kill. */
    private Map<String, Object> failover(long pid) throws Exception {
        sendAtLowRate(2 * SECOND, () -> false);
        ProcessHandle.of(pid).orElseThrow().destroyForcibly();
        killedAt = System.nanoTime();
        sendAtLowRate(JavaLoad.TIMEOUT, () -> resumedAt != 0);
        await("delivered", () -> resumedAt != 0 && isAllDelivered());
        return Map.of("seconds", (double) (resumedAt - killedAt) / SECOND);
    }

    private void close() throws Exception {
        stopped = true;
        for (Worker worker : workers) {
            worker.join();
        }
        queue.close();
    }

    /** Returns the time at which the latest of the jobs was due. */
    private synchronized long record(List<ByteBuffer> jobs) {
        long now = System.nanoTime();
        long latest = Long.MIN_VALUE;
        for (ByteBuffer job : jobs) {
            long due = job.getLong();
            int number = job.getInt();
            int key = job.getInt();
            if (!delivered.get(number)) {
                if (ordered && number < latestOfKey[key]) {
                    throw new IllegalStateException("job " + number + " was overtaken");
                }
                delivered.set(number);
                latestOfKey[key] = number;
                latency.add(now - due);
            }
            latest = Math.max(latest, due);
        }
        return latest;
    }

    private final class Worker extends Thread implements JobQueue.Worker {
        private final int index;
        private long latestDue = Long.MIN_VALUE;
        volatile boolean hasWorked;

        Worker(int index) {
            this.index = index;
        }

        @Override
        public void run() {
            try {
                queue.work(index, this);
            } catch (Exception error) {
                JavaLoad.fail(error);
            }
        }

        @Override
        public boolean isStopped() {
            return stopped;
        }

        @Override
        public void process(List<ByteBuffer> jobs) throws InterruptedException {
            if (!jobs.isEmpty()) {
                hasWorked = true;
                unanswered.addAndGet(jobs.size());
                hold.await();
                latestDue = Math.max(latestDue, record(jobs));
            }
        }

        @Override
        public void acknowledged(int count, boolean isConfirmed) {
            if (isConfirmed) {
                acknowledged.addAndGet(count);
                if (latestDue > killedAt && resumedAt == 0) {
                    resumedAt = System.nanoTime();
                }
            }
            unanswered.addAndGet(-count);
        }
    }
}
