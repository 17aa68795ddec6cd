package synod.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;
import static org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder.request;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.launcher.core.LauncherFactory;

/** Tests of the extension itself, with one cluster for the class. */
class SynodClusterTest {
  @RegisterExtension static final SynodCluster SYNOD = new SynodCluster("--brokers=3");

  @Test
  void eachMethodReachesItsAction() {
    String topic = "__consumer_offsets";
    assertNotEquals(SYNOD.leader(topic, 0), SYNOD.moveLeader(topic, 0));
    SYNOD.makeDue();
    SYNOD.restart(1);
    SYNOD.pause(1);
    SYNOD.resume(1);
    SYNOD.kill(1);
    SYNOD.pause(2);
    SYNOD.isolate(3);
    SYNOD.latency(7);
    SYNOD.rejectCommit();
    SYNOD.fail(SynodCluster.Request.PRODUCE, "NOT_ENOUGH_REPLICAS", "--topic=orders");
    String status = SYNOD.run("status");
    String expected = "(?s).*killed.*paused.*isolated +7 ms.*reject-commit.*fail-produce";
    assertTrue(status.matches(expected), status);
    SYNOD.heal();
    SYNOD.reset();
    var error = assertThrows(IllegalStateException.class, () -> SYNOD.kill(4));
    assertEquals("synod: there is no broker 4; the ids are 1 to 3", error.getMessage());
  }

  @Test
  void failedTestShowsTheLog() {
    PrintStream original = System.err;
    var printed = new ByteArrayOutputStream();
    System.setErr(new PrintStream(printed, true));
    try {
      LauncherFactory.create().execute(request().selectors(selectClass(Failing.class)).build());
    } finally {
      System.setErr(original);
    }
    assertTrue(printed.toString().contains("kill broker=1"), printed::toString);
  }

  @Test
  void sharedClusterOutlivesTheClassesThatUseIt() {
    String brokers = SynodCluster.shared().brokers();
    LauncherFactory.create().execute(request().selectors(selectClass(Sharing.class)).build());
    assertEquals(brokers, SynodCluster.shared().brokers());
    assertTrue(SynodCluster.shared().run("status").contains("7 ms"));
  }

  static class Sharing {
    @RegisterExtension static final SynodCluster SHARED = SynodCluster.shared();

    @Test
    void leavesTrace() {
      SHARED.latency(7);
    }
  }

  /** Maven does not run nested classes by itself. */
  static class Failing {
    @RegisterExtension final SynodCluster synod = new SynodCluster();

    @Test
    void fails() {
      synod.kill(1);
      throw new AssertionError("expected");
    }
  }
}
