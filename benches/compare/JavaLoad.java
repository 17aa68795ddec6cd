import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidReplicaAssignmentException;
import org.apache.kafka.common.errors.InvalidReplicationFactorException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The load of java_client.py: Kafka's Java client, with no setting but the bootstrap servers and
 * the options that start with "producer.". One JVM serves all runs, so that the client stays warm.
 *
 * <p>Reads one command per line and prints one line of JSON for each. A run is three commands, so
 * that the caller can read its counters between them:
 *
 * <pre>
 * prepare NAME=VALUE...   create the topic and connect the clients
 * load                    produce and consume, and print the figures
 * delete                  delete the topic
 * </pre>
 *
 * <p>Any error, a failed record included, ends the process with exit code 1.
 */
public final class JavaLoad {
    static final long SECOND = 1_000_000_000L;

    static final long TIMEOUT = 60 * SECOND;
    private static final Duration POLL = Duration.ofMillis(50);
    private static final String PRODUCER = "producer.";

    private final Map<String, Object> config;
    private final Map<String, Object> producerConfig;
    private final Admin admin;
    private final String topic;
    private final int partitions;
    private final int size;

    /** Records per second of all producers together; 0 is as fast as possible. */
    private final int rate;

    /** Whether the consumers start when the producers have finished, and set the throughput. */
    private final boolean isBacklog;

    /** Load before the measured interval. */
    private final long rampUp;

    private final long duration;
    private final List<Producer> producers = new ArrayList<>();
    private final List<Consumer> consumers = new ArrayList<>();

    /** The measured interval, in terms of System.nanoTime. */
    private long begin;

    private long end;

    /** The number of acknowledged records, once all producers have finished. */
    private volatile long produced = Long.MAX_VALUE;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        var input = new BufferedReader(new InputStreamReader(System.in));
        JavaLoad run = null;
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            String response = "{}";
            switch (words[0]) {
                case "prepare" -> run = new JavaLoad(options(words));
                case "load" -> response = run.load();
                case "delete" -> run.delete();
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
            System.out.println(response);
        }
        System.exit(0);
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static Map<String, String> options(String[] words) {
        var options = new HashMap<String, String>();
        for (int index = 1; index < words.length; index++) {
            String[] pair = words[index].split("=", 2);
            options.put(pair[0], pair[1]);
        }
        return options;
    }

    private JavaLoad(Map<String, String> options) throws Exception {
        config = Map.of("bootstrap.servers", options.get("bootstrap"));
        producerConfig = new HashMap<>(config);
        for (var option : options.entrySet()) {
            if (option.getKey().startsWith(PRODUCER)) {
                producerConfig.put(option.getKey().substring(PRODUCER.length()), option.getValue());
            }
        }
        topic = options.get("topic");
        partitions = Integer.parseInt(options.get("partitions"));
        size = Integer.parseInt(options.get("size"));
        rate = Integer.parseInt(options.get("rate"));
        isBacklog = Boolean.parseBoolean(options.get("is_backlog"));
        duration = (long) (Double.parseDouble(options.get("seconds")) * SECOND);
        rampUp = (long) (Double.parseDouble(options.getOrDefault("ramp_up", "1")) * SECOND);
        admin = Admin.create(config);
        createTopic(admin, newTopic(options));
        while (producers.size() < Integer.parseInt(options.get("producers"))) {
            producers.add(new Producer());
        }
        while (consumers.size() < Integer.parseInt(options.get("consumers"))) {
            consumers.add(new Consumer());
        }
    }

    /** An assignment such as 0,1,2 puts each partition on these brokers, and the first leads. */
    private NewTopic newTopic(Map<String, String> options) {
        String assignment = options.get("assignment");
        if (assignment == null) {
            return new NewTopic(topic, partitions, Short.parseShort(options.get("replicas")));
        }
        var brokers = Arrays.stream(assignment.split(",")).map(Integer::valueOf).toList();
        var replicas = new HashMap<Integer, List<Integer>>();
        for (int partition = 0; partition < partitions; partition++) {
            replicas.put(partition, brokers);
        }
        return new NewTopic(topic, replicas);
    }

    /** Retries while a new cluster's brokers are still registering. */
    static void createTopic(Admin admin, NewTopic topic) throws Exception {
        long deadline = System.nanoTime() + TIMEOUT;
        while (true) {
            try {
                admin.createTopics(List.of(topic)).all().get();
                return;
            } catch (ExecutionException error) {
                boolean retriable =
                        error.getCause() instanceof InvalidReplicationFactorException
                                || error.getCause() instanceof InvalidReplicaAssignmentException;
                if (!retriable || System.nanoTime() > deadline) {
                    throw error;
                }
                Thread.sleep(100);
            }
        }
    }

    private String load() throws InterruptedException {
        var compiler = ManagementFactory.getCompilationMXBean();
        long compiledBefore = compiler.getTotalCompilationTime();
        begin = System.nanoTime() + rampUp;
        end = begin + duration;
        if (!isBacklog) {
            consumers.forEach(Thread::start);
        }
        producers.forEach(Thread::start);
        var ack = new Histogram();
        long total = 0;
        long measured = 0;
        for (Producer producer : producers) {
            producer.join();
            ack.merge(producer.latency);
            total += producer.acknowledged;
            measured += producer.acknowledgedInInterval;
        }
        produced = total;
        long producedAt = System.nanoTime();
        if (isBacklog) {
            consumers.forEach(Thread::start);
        }
        var endToEnd = new Histogram();
        for (Consumer consumer : consumers) {
            consumer.join();
            endToEnd.merge(consumer.latency);
        }
        double recordsPerNanosecond =
                isBacklog
                        ? (double) total / (System.nanoTime() - producedAt)
                        : (double) measured / duration;
        long compiledMs = compiler.getTotalCompilationTime() - compiledBefore;
        return String.format(
                Locale.ROOT,
                "{\"records\": %d, \"megabytes_per_second\": %.3f,"
                        + " \"ack_p50_ms\": %s, \"ack_p99_ms\": %s, \"ack_max_ms\": %s,"
                        + " \"end_to_end_p50_ms\": %s, \"end_to_end_p99_ms\": %s,"
                        + " \"client_jit_cores\": %.3f}",
                total,
                recordsPerNanosecond * SECOND * size / 1e6,
                ack.milliseconds(0.5),
                ack.milliseconds(0.99),
                ack.milliseconds(1),
                endToEnd.milliseconds(0.5),
                endToEnd.milliseconds(0.99),
                compiledMs * 1e6 / (System.nanoTime() - begin + rampUp));
    }

    private void delete() throws Exception {
        admin.deleteTopics(List.of(topic)).all().get();
        admin.close();
    }

    /** Sends records that start with the time at which they were due. */
    private final class Producer extends Thread {
        private final KafkaProducer<byte[], byte[]> client =
                new KafkaProducer<>(
                        producerConfig, new ByteArraySerializer(), new ByteArraySerializer());

        // Written by the client's network thread, and read after close() has joined that thread.
        final Histogram latency = new Histogram();
        long acknowledged;
        long acknowledgedInInterval;

        /** Writes one record to each partition, so that all have a leader and a connection. */
        Producer() throws Exception {
            var sent = new ArrayList<Future<?>>();
            for (int partition = 0; partition < partitions; partition++) {
                sent.add(client.send(new ProducerRecord<>(topic, partition, null, new byte[8])));
            }
            for (Future<?> record : sent) {
                record.get();
            }
        }

        @Override
        public void run() {
            var random = ThreadLocalRandom.current();
            var value = ByteBuffer.allocate(size);
            random.nextBytes(value.array());
            double interval = rate == 0 ? 0 : (double) SECOND * producers.size() / rate;
            for (long count = 0; ; count++) {
                long now = System.nanoTime();
                long due = rate == 0 ? now : begin - rampUp + (long) (count * interval);
                if (Math.max(now, due) >= end) {
                    break;
                }
                for (; now < due; now = System.nanoTime()) {
                    LockSupport.parkNanos(due - now);
                }
                byte[] key = null;
                if (partitions > 1) {
                    key = ByteBuffer.allocate(4).putInt(random.nextInt()).array();
                }
                // send() copies the value into a batch before it returns.
                var record = new ProducerRecord<>(topic, key, value.putLong(0, due).array());
                client.send(record, (metadata, error) -> complete(due, error));
            }
            client.close();
        }

        private void complete(long due, Exception error) {
            if (error != null) {
                fail(error);
            }
            long now = System.nanoTime();
            acknowledged++;
            if (now >= begin && now < end) {
                acknowledgedInInterval++;
            }
            // A record acknowledged after the interval counts too, or a final stall would be lost.
            if (now >= begin) {
                latency.add(now - due);
            }
        }
    }

    /** Tails all partitions, without a group, until it has every acknowledged record. */
    private final class Consumer extends Thread {
        private final KafkaConsumer<byte[], byte[]> client =
                new KafkaConsumer<>(
                        config, new ByteArrayDeserializer(), new ByteArrayDeserializer());

        final Histogram latency = new Histogram();

        /** The records of the load that were consumed. The producers' first ones precede it. */
        private long count = -partitions * producers.size();

        /** Without a backlog it reads those first, so that the load starts with it waiting. */
        Consumer() {
            var all =
                    IntStream.range(0, partitions)
                            .mapToObj(partition -> new TopicPartition(topic, partition))
                            .toList();
            client.assign(all);
            client.seekToBeginning(all);
            long deadline = System.nanoTime() + TIMEOUT;
            while (!isBacklog && count < 0) {
                count += client.poll(POLL).count();
                checkDeadline(deadline);
            }
        }

        @Override
        public void run() {
            while (count < produced) {
                for (var record : client.poll(POLL)) {
                    count++;
                    long due = ByteBuffer.wrap(record.value()).getLong();
                    if (!isBacklog && due >= begin) {
                        latency.add(System.nanoTime() - due);
                    }
                }
                checkDeadline(end + TIMEOUT);
            }
            if (count > produced) {
                throw new IllegalStateException(
                        "consumed " + count + " records, but " + produced + " were produced");
            }
            client.close(CloseOptions.timeout(Duration.ZERO));
        }

        private void checkDeadline(long deadline) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("a consumer timed out after " + count + " records");
            }
        }
    }
}
