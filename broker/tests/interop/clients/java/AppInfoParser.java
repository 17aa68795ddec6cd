package org.apache.kafka.common.utils;

/** The file connector of Kafka 4.3 reads its version from this class, which Kafka 4.4 has moved. */
public final class AppInfoParser {
    public static String getVersion() {
        return "4.3.1";
    }
}
