package synod.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The secured service of the manual, from its own file. */
class ServiceTest {
  @RegisterExtension
  final SynodCluster synod =
      new SynodCluster("--apply=" + System.getenv("SYNOD_TEST_SERVICE"), "--sasl", "--tls");

  @Test
  @Timeout(300)
  void onlyTheShopMayOrderAndRejectedCommitRepeatsTheOrder() throws Exception {
    var error = assertThrows(ExecutionException.class, () -> send("mailer"));
    assertInstanceOf(AuthorizationException.class, error.getCause());
    send("shop");
    synod.waitForRecords("orders", 1);
    var config = config(synod.user(), synod.password());
    config.put("group.id", "billing");
    config.put("group.protocol", "consumer");
    config.put("auto.offset.reset", "earliest");
    config.put("auto.commit.interval.ms", "100");
    synod.rejectCommit("billing");
    var text = new StringDeserializer();
    try (var consumer = new KafkaConsumer<>(config, text, text)) {
      consumer.subscribe(List.of("orders"));
      int count = 0;
      while (count < 2) {
        for (var order : consumer.poll(Duration.ofSeconds(1))) {
          assertEquals(0, order.offset());
          count++;
        }
      }
    }
    synod.waitForGroup("billing");
  }

  private void send(String user) throws Exception {
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(config(user, user + "-test-password"), text, text)) {
      producer.send(new ProducerRecord<>("orders", "\0\0\0\0\1\fapples")).get();
    }
  }

  private Map<String, Object> config(String user, String password) {
    String login = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    return new HashMap<>(
        Map.of(
            "bootstrap.servers", synod.brokers(),
            "security.protocol", synod.protocol(),
            "ssl.truststore.type", "PEM",
            "ssl.truststore.location", synod.caFile(),
            "sasl.mechanism", "SCRAM-SHA-256",
            "sasl.jaas.config",
                "%s username=\"%s\" password=\"%s\";".formatted(login, user, password)));
  }
}
