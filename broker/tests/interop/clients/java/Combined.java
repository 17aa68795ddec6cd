import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The job "combined": idempotent writes, a transactional pipeline, a reader, a worker of a share group and a member of
 * a KIP-848 group, all with default settings.
 */
final class Combined implements ConsumerRebalanceListener {
    private final String bootstrap;
    private final String id;
    private final int partitions;
    private final int paceMs;
    private final File running;
    /** Input that the pipeline has read and not yet committed. */
    private final List<ConsumerRecord<String, String>> pending = new ArrayList<>();

    Combined(String bootstrap, JsonNode job) {
        this.bootstrap = bootstrap;
        id = job.get("id").asText();
        partitions = job.get("partitions").asInt();
        paceMs = job.get("pace_ms").asInt();
        running = new File(job.get("running").asText());
    }

    Map<String, Object> run() {
        List<Callable<Map<String, Object>>> parts = List.of(this::write, this::copy, this::read, this::work, this::follow);
        var finished = new ExecutorCompletionService<Map<String, Object>>(Executors.newCachedThreadPool());
        parts.forEach(finished::submit);
        Map<String, Object> result = new HashMap<>();
        try {
            for (int count = 0; count < parts.size(); count++) {
                result.putAll(finished.take().get());
            }
        } catch (Exception error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        return result;
    }

    private KafkaProducer<String, String> producer(Map<String, Object> settings) {
        Map<String, Object> config = new HashMap<>(settings);
        config.put("bootstrap.servers", bootstrap);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", group,
            "enable.auto.commit", false, "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private Map<String, Object> write() throws Exception {
        record Sent(String value, Future<RecordMetadata> ack) {}
        List<Sent> sent = new ArrayList<>();
        try (var producer = producer(Map.of())) {
            for (int number = 0; running.exists(); number++) {
                int partition = number % partitions;
                String key = id + " " + (number % 3 == 0 ? number : "p" + partition);
                String value = key + "=" + number;
                for (String topic : List.of("input", "compacted")) {
                    sent.add(new Sent(value, producer.send(new ProducerRecord<>(topic, partition, key, value))));
                }
                Thread.sleep(paceMs);
            }
        }
        List<Object> acked = new ArrayList<>();
        for (Sent record : sent) {
            RecordMetadata ack = record.ack().get();
            acked.add(List.of(ack.topic(), ack.partition(), ack.offset(), record.value()));
        }
        return Map.of("acked", acked);
    }

    private Map<String, Object> copy() throws Exception {
        long[] copied = new long[partitions];
        int commits = 0;
        List<String> failures = new ArrayList<>();
        try (var producer = producer(Map.of("transactional.id", id)); var consumer = consumer(id)) {
            producer.initTransactions();
            consumer.subscribe(List.of("input"), this);
            for (int attempt = 0; running.exists(); attempt++) {
                Thread.sleep(4 * paceMs);
                consumer.poll(Duration.ofMillis(paceMs)).forEach(pending::add);
                try {
                    if (!pending.isEmpty() && transact(producer, consumer, attempt % 5)) {
                        pending.forEach(record -> copied[record.partition()] = record.offset() + 1);
                        pending.clear();
                        commits++;
                    }
                } catch (KafkaException error) {
                    failures.add(error + ": " + error.getCause());
                    // After a fatal error this throws too.
                    producer.abortTransaction();
                }
            }
        }
        return Map.of("copied", copied, "commits", commits, "failures", failures);
    }

    /** Returns whether it committed. Turn 2 aborts right after sending, turn 4 after the offsets. */
    private boolean transact(KafkaProducer<String, String> producer, KafkaConsumer<?, ?> consumer, int turn) {
        boolean commits = turn != 2 && turn != 4;
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        producer.beginTransaction();
        for (var record : pending) {
            String value = id + " " + (commits ? record.offset() : "aborted");
            producer.send(new ProducerRecord<>("output", record.partition(), null, value));
            offsets.put(new TopicPartition("input", record.partition()), new OffsetAndMetadata(record.offset() + 1));
        }
        if (turn != 2) {
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
        }
        if (commits) {
            producer.commitTransaction();
        } else {
            producer.abortTransaction();
        }
        return commits;
    }

    /** After a rebalance the consumer starts again at the committed offsets. */
    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
        pending.clear();
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> assigned) {}

    private Map<String, Object> read() throws Exception {
        List<Object> read = new ArrayList<>();
        List<TopicPartition> assigned = new ArrayList<>();
        for (int index = 0; index < partitions; index++) {
            assigned.addAll(List.of(new TopicPartition("output", index), new TopicPartition("compacted", index)));
        }
        try (var consumer = consumer("unused")) {
            consumer.assign(assigned);
            consumer.seekToBeginning(assigned);
            while (running.exists()) {
                Thread.sleep(4 * paceMs);
                for (var record : consumer.poll(Duration.ofMillis(paceMs))) {
                    read.add(List.of(record.topic(), record.partition(), record.offset(), record.value()));
                }
            }
        }
        return Map.of("read", read);
    }

    private Map<String, Object> work() throws Exception {
        List<Object> jobs = new ArrayList<>();
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", "workers",
            "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("input"));
            while (running.exists()) {
                long polledAt = System.currentTimeMillis();
                var records = consumer.poll(Duration.ofMillis(4 * paceMs));
                records.forEach(record -> consumer.acknowledge(record, verdict(record)));
                var results = consumer.commitSync().values();
                boolean confirmed = !results.isEmpty() && results.stream().allMatch(Optional::isEmpty);
                long endedAt = System.currentTimeMillis();
                for (var record : records) {
                    jobs.add(List.of(record.partition(), record.offset(), verdict(record).id, confirmed, polledAt, endedAt));
                }
                Thread.sleep(paceMs);
            }
        }
        return Map.of("jobs", jobs);
    }

    private static AcknowledgeType verdict(ConsumerRecord<?, ?> record) {
        if (record.offset() % 7 == 6) {
            return AcknowledgeType.REJECT;
        }
        boolean isFirst = record.deliveryCount().orElseThrow() == 1;
        return isFirst && record.offset() % 7 == 3 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
    }

    private Map<String, Object> follow() throws Exception {
        List<Object> followed = new ArrayList<>();
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", "followers",
            "group.protocol", "consumer", "auto.offset.reset", "earliest", "auto.commit.interval.ms", 500);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("delivered"));
            while (running.exists()) {
                Thread.sleep(4 * paceMs);
                for (var record : consumer.poll(Duration.ofMillis(paceMs))) {
                    followed.add(List.of(record.topic(), record.partition(), record.offset(), record.value()));
                }
            }
        }
        return Map.of("followed", followed);
    }
}
