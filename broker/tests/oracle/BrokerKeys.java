import java.util.List;
import java.util.TreeMap;
import kafka.server.KafkaConfig;

/** Prints every broker key of Apache Kafka with its default, as a properties file. */
public class BrokerKeys {
    public static void main(String[] args) {
        new TreeMap<>(KafkaConfig.configDef().configKeys()).forEach((name, key) -> {
            Object value = key.hasDefault() && key.defaultValue != null ? key.defaultValue : "";
            if (value instanceof List<?> items) {
                value = String.join(",", items.stream().map(String::valueOf).toList());
            } else if (value instanceof Class<?> type) {
                value = type.getName();
            }
            System.out.println(name + "=" + value);
        });
    }
}
