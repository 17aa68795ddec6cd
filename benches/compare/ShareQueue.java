import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** A topic and a share group of the same name, with Kafka's clients at their default settings. */
final class ShareQueue implements JobQueue {
    private static final Duration POLL = Duration.ofSeconds(1);

    private final String bootstrap;
    private final String name;
    private final Admin admin;
    private final KafkaProducer<Integer, byte[]> lingering;
    private final KafkaProducer<Integer, byte[]> immediate;

    ShareQueue(String bootstrap, String name, int partitions, boolean ordered) throws Exception {
        this.bootstrap = bootstrap;
        this.name = name;
        admin = Admin.create(config(Map.of()));
        JavaLoad.createTopic(admin, new NewTopic(name, partitions, (short) 3));
        configureGroup("share.auto.offset.reset", "earliest");
        if (ordered) {
            configureGroup("share.ordering", "key");
        }
        lingering = producer(Map.of());
        immediate = producer(Map.of("linger.ms", 0));
    }

    private Map<String, Object> config(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", bootstrap);
        return config;
    }

    private KafkaProducer<Integer, byte[]> producer(Map<String, Object> settings) {
        var keys = new IntegerSerializer();
        return new KafkaProducer<>(config(settings), keys, new ByteArraySerializer());
    }

    private void configureGroup(String key, String value) throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, name);
        var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(group, List.of(change))).all().get();
    }

    @Override
    public void send(int key, byte[] job, boolean linger, Runnable confirmed) {
        var producer = linger ? lingering : immediate;
        producer.send(
                new ProducerRecord<>(name, key, job),
                (metadata, error) -> {
                    if (error != null) {
                        JavaLoad.fail(error);
                    }
                    confirmed.run();
                });
    }

    @Override
    public void work(int index, Worker worker) throws InterruptedException {
        var bytes = new ByteBufferDeserializer();
        var consumer = new KafkaShareConsumer<>(config(Map.of("group.id", name)), bytes, bytes);
        consumer.setAcknowledgementCommitCallback(
                (offsets, error) ->
                        offsets.forEach((at, it) -> worker.acknowledged(it.size(), error == null)));
        consumer.subscribe(List.of(name));
        var jobs = new ArrayList<ByteBuffer>();
        while (!worker.isStopped()) {
            // A poll acknowledges the records of the previous one.
            consumer.poll(POLL).forEach(record -> jobs.add(record.value()));
            worker.process(jobs);
            jobs.clear();
        }
        consumer.close(Duration.ZERO);
    }

    @Override
    public int leader() throws Exception {
        var topic = admin.describeTopics(List.of(name)).allTopicNames().get().get(name);
        return topic.partitions().get(0).leader().id();
    }

    @Override
    public void close() {
        lingering.close(Duration.ZERO);
        immediate.close(Duration.ZERO);
        admin.close(Duration.ZERO);
    }
}
