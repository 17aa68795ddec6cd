import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KStream;

/**
 * An application of Kafka Streams that adds up, exactly once, the numbers that each key had so far. Every number in the
 * topic "numbers" is answered in "sums" with how many there were, itself, and their sum.
 */
public final class Sums {
    /** Takes the brokers, a directory for its state, and settings as KEY=VALUE. */
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        for (int index = 2; index < args.length; index++) {
            String[] setting = args[index].split("=", 2);
            config.put(setting[0], setting[1]);
        }
        config.put("application.id", "sums");
        // Who comes back under this name takes over at once.
        config.put("group.instance.id", "sums");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        // With a cache, only the last of some numbers would be answered.
        config.put("statestore.cache.max.bytes", 0);
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> numbers = builder.stream("numbers");
        // A new key sends everything through a topic of the application's own.
        numbers.selectKey((key, number) -> "sum of " + key)
            .groupByKey()
            .aggregate(() -> "0 0 0", (key, number, before) -> add(number, before))
            .toStream()
            .to("sums");
        new KafkaStreams(builder.build(), config).start();
    }

    private static String add(String number, String before) {
        String[] parts = before.split(" ");
        long sum = Long.parseLong(parts[2]) + Long.parseLong(number);
        return (Long.parseLong(parts[0]) + 1) + " " + number + " " + sum;
    }
}
