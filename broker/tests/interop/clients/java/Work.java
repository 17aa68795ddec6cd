import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The job "work": members of a share group that acknowledge each record as its value says. */
final class Work {
    private final String bootstrap;
    private final JsonNode job;
    private final CountDownLatch idle;
    private final List<List<Object>> deliveries = Collections.synchronizedList(new ArrayList<>());
    private final Set<Long> finished = ConcurrentHashMap.newKeySet();
    private final Set<Long> confirmed = ConcurrentHashMap.newKeySet();

    Work(String bootstrap, JsonNode job) {
        this.bootstrap = bootstrap;
        this.job = job;
        idle = new CountDownLatch(job.path("together").asInt());
    }

    List<List<Object>> run() throws Exception {
        Callable<Void> worker = this::work;
        var workers = Collections.nCopies(job.get("workers").asInt(), worker);
        for (var result : Executors.newCachedThreadPool().invokeAll(workers)) {
            result.get();
        }
        return deliveries;
    }

    private Void work() throws Exception {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", job.get("group").asText(),
            "share.acknowledgement.mode", "explicit");
        Set<Long> renewed = new HashSet<>();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(job.get("topic").asText()));
            while (finished.size() < job.get("count").asInt()) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) {
                    continue;
                }
                idle.countDown();
                idle.await();
                List<Long> last = new ArrayList<>();
                for (var record : records) {
                    long offset = record.offset();
                    int count = record.deliveryCount().orElseThrow();
                    // The next poll returns a renewed record again.
                    boolean isRenewed = renewed.remove(offset);
                    if (!isRenewed) {
                        deliveries.add(List.of(offset, count, confirmed.contains(offset)));
                    }
                    var type = switch (record.value()) {
                        case "release" -> count == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                        case "poison" -> AcknowledgeType.RELEASE;
                        case "reject" -> AcknowledgeType.REJECT;
                        case "renew" -> isRenewed ? AcknowledgeType.ACCEPT : AcknowledgeType.RENEW;
                        default -> AcknowledgeType.ACCEPT;
                    };
                    consumer.acknowledge(record, type);
                    if (type == AcknowledgeType.RENEW) {
                        renewed.add(offset);
                    } else if (type != AcknowledgeType.RELEASE || count == 5) {
                        last.add(offset);
                    }
                }
                if (consumer.commitSync().values().stream().allMatch(Optional::isEmpty)) {
                    confirmed.addAll(last);
                    if (job.has("ready")) {
                        new File(job.get("ready").asText()).createNewFile();
                    }
                }
                finished.addAll(last);
            }
        }
        return null;
    }
}
