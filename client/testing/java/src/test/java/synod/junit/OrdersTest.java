package synod.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** An example of the extension, with Kafka's Java client at its defaults. */
class OrdersTest {
  @RegisterExtension final SynodCluster synod = new SynodCluster("--brokers=3");

  @Test
  void lostResponseAndDeadLeaderDuplicateNothing() throws Exception {
    var order = new ProducerRecord<String, String>("orders", "apples");
    var text = new StringSerializer();
    Map<String, Object> config = Map.of("bootstrap.servers", synod.brokers());
    try (var producer = new KafkaProducer<>(config, text, text)) {
      synod.dropResponse(SynodCluster.Request.PRODUCE);
      assertEquals(0, producer.send(order).get().offset());
      synod.kill(synod.leader("orders", 0));
      assertEquals(1, producer.send(order).get().offset());
    }
    assertFalse(synod.run("status").contains("pending"));
  }
}
