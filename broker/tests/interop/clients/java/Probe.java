import com.fasterxml.jackson.databind.JsonNode;
import java.io.PrintStream;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The job "probe": one client in each role, which prints the timestamps of its finished records. */
record Probe(String bootstrap, JsonNode job, PrintStream out) {
    private static final Duration POLL = Duration.ofSeconds(1);
    private static final StringDeserializer TEXT = new StringDeserializer();

    void run() throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        new Thread(this::consume).start();
        new Thread(() -> follow("member", "classic")).start();
        new Thread(() -> follow("member-848", "consumer")).start();
        new Thread(this::work).start();
        var producer = new KafkaProducer<>(config(Map.of()), new StringSerializer(), new StringSerializer());
        while (!out.checkError()) {
            producer.send(new ProducerRecord<>(topic(), "java"), (record, error) -> {
                if (error == null) {
                    out.println("producer " + record.timestamp());
                }
            });
            Thread.sleep(job.get("pace_ms").asLong());
        }
    }

    private String topic() {
        return job.get("topic").asText();
    }

    private String group(String role) {
        return job.get("id").asText() + "-" + role;
    }

    private Map<String, Object> config(Map<String, Object> ofRole) {
        var config = new HashMap<>(ofRole);
        config.put("bootstrap.servers", bootstrap);
        job.get("settings").properties().forEach(it -> config.put(it.getKey(), it.getValue().asText()));
        return config;
    }

    private void consume() {
        var consumer = new KafkaConsumer<>(config(Map.of()), TEXT, TEXT);
        consumer.assign(List.of(new TopicPartition(topic(), 0)));
        while (true) {
            consumer.poll(POLL).forEach(it -> out.println("consumer " + it.timestamp()));
        }
    }

    private void follow(String role, String protocol) {
        var config = config(Map.of("group.id", group(role), "group.protocol", protocol));
        var consumer = new KafkaConsumer<>(config, TEXT, TEXT);
        consumer.subscribe(List.of(topic()));
        while (true) {
            var records = consumer.poll(POLL);
            try {
                if (!records.isEmpty()) {
                    consumer.commitSync();
                    records.forEach(it -> out.println(role + " " + it.timestamp()));
                }
            } catch (CommitFailedException | RebalanceInProgressException | RetriableException error) {
                System.err.println(role + ": " + error);
            }
        }
    }

    private void work() {
        var consumer = new KafkaShareConsumer<>(config(Map.of("group.id", group("worker"))), TEXT, TEXT);
        consumer.subscribe(List.of(topic()));
        while (true) {
            var records = consumer.poll(POLL);
            if (!records.isEmpty() && consumer.commitSync().values().stream().allMatch(Optional::isEmpty)) {
                records.forEach(it -> out.println("worker " + it.timestamp()));
            }
        }
    }
}
