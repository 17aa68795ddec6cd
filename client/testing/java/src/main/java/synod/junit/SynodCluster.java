package synod.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A throwaway Synod cluster on free ports, for a field with {@code @RegisterExtension}. An instance
 * field gives each test a cluster, and a static field gives one to the whole class. Classes can
 * also have a {@linkplain #shared shared} one. Each fault returns when it has taken effect.
 *
 * <p>It runs {@code synod dev}, from the variable {@code SYNOD_BINARY} or from the {@code PATH}.
 */
public final class SynodCluster
    implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {

  /** A kind of request that can have a fault. */
  public enum Request {
    PRODUCE,
    FETCH,
    COMMIT,
    JOIN,
    HEARTBEAT,
    TRANSACTION,
    SQS,
    REGISTRY;

    private String word() {
      return name().toLowerCase(Locale.ROOT);
    }
  }

  private static final Map<List<String>, SynodCluster> SHARED = new HashMap<>();

  private final List<String> flags;
  private final ByteArrayOutputStream log = new ByteArrayOutputStream();
  private Process process;
  private Thread logReader;
  private String addresses;

  /** The class or the test that has started the cluster. */
  private String owner;

  /** Takes the flags of {@code synod dev}, such as {@code --brokers=3}. */
  public SynodCluster(String... flags) {
    this.flags = List.of(flags);
  }

  /**
   * The running cluster that all callers with these flags share. It ends with the JVM, so it
   * outlives a Spring context that is cached between classes.
   */
  public static synchronized SynodCluster shared(String... flags) {
    return SHARED.computeIfAbsent(List.of(flags), key -> new SynodCluster(flags).startShared());
  }

  /** The value for {@code bootstrap.servers}. */
  public String brokers() {
    return address("brokers");
  }

  /** The URL of the schema registry. */
  public String registry() {
    return address("registry");
  }

  /** The URL of the SQS API. */
  public String sqs() {
    return address("sqs");
  }

  /** The URL of the KV store. */
  public String kv() {
    return address("kv");
  }

  /** The URL of the HTTP API. */
  public String http() {
    return address("http");
  }

  /** The value for {@code security.protocol}. */
  public String protocol() {
    return address("protocol");
  }

  /** With {@code --sasl}, the name of a super user. */
  public String user() {
    return address("user");
  }

  /** With {@code --sasl}, that user's password. */
  public String password() {
    return address("password");
  }

  /** With {@code --tls}, the path of the CA's certificate, a trust store of the type PEM. */
  public String caFile() {
    return address("ca_file");
  }

  /** The faults so far, and the brokers' warnings. */
  public String log() {
    return log.toString(UTF_8);
  }

  /** The id of the broker that leads a partition. */
  public int leader(String topic, int partition) {
    return Integer.parseInt(run("leader", "--partition=" + partition, "--", topic));
  }

  /** Kills a broker with SIGKILL. */
  public void kill(int broker) {
    run("kill", broker);
  }

  /** Starts a broker again with its data, after killing it if it runs. */
  public void restart(int broker) {
    run("restart", broker);
  }

  /** Stops a broker with SIGSTOP. */
  public void pause(int broker) {
    run("pause", broker);
  }

  /** Continues a paused broker. */
  public void resume(int broker) {
    run("resume", broker);
  }

  /** Cuts a broker's connections to the other brokers and to clients. */
  public void isolate(int broker) {
    run("isolate", broker);
  }

  /** Makes another broker the leader of a partition, and returns its id. */
  public int moveLeader(String topic, int partition) {
    return Integer.parseInt(run("move-leader", "--partition=" + partition, "--", topic));
  }

  /** Adds milliseconds to every round trip of clients. */
  public void latency(long milliseconds) {
    run("latency", milliseconds + "ms");
  }

  /** Has the next such request carried out, and its connection reset. */
  public void dropResponse(Request request) {
    run("drop-response", request.word());
  }

  /**
   * Has the next such request fail with a Kafka error, or with "500" or "throttle". Flags such as
   * {@code --topic=orders} and {@code --count=3} choose the requests.
   */
  public void fail(Request request, String error, String... flags) {
    List<String> words = new ArrayList<>(List.of("fail", request.word(), error));
    words.addAll(List.of(flags));
    run(words.toArray());
  }

  /** Takes a consumer's partitions away at the next offset commit, which then fails. */
  public void rejectCommit() {
    run("reject-commit");
  }

  /** Rejects the next offset commit of one group. */
  public void rejectCommit(String group) {
    run("reject-commit", "--group=" + group);
  }

  /** Delivers all delayed jobs and scheduled records, and ends all backoffs and locks. */
  public void makeDue() {
    run("make-due");
  }

  /** Waits for at most 30 s until a topic has this many committed records. */
  public void waitForRecords(String topic, long count) {
    run("wait-for-records", "--", topic, count);
  }

  /** Waits for at most 30 s until a group or a queue has no lag. */
  public void waitForGroup(String group) {
    run("wait-for-group", "--", group);
  }

  /** Ends all faults. */
  public void heal() {
    run("heal");
  }

  /** Ends all faults, and deletes all data. */
  public void reset() {
    run("reset");
  }

  /** Runs a subcommand of {@code synod dev} with any of its flags, and returns its output. */
  public String run(Object... words) {
    ProcessBuilder command = command(List.of(words)).redirectErrorStream(true);
    command.environment().put("SYNOD_DEV_URL", address("control"));
    try {
      Process action = command.start();
      String output = new String(action.getInputStream().readAllBytes(), UTF_8).strip();
      if (action.onExit().join().exitValue() != 0) {
        throw new IllegalStateException(output);
      }
      return output;
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  @Override
  public void beforeAll(ExtensionContext context) throws IOException, InterruptedException {
    beforeEach(context);
  }

  @Override
  public synchronized void beforeEach(ExtensionContext context)
      throws IOException, InterruptedException {
    if (owner == null) {
      start();
      owner = context.getUniqueId();
    }
  }

  @Override
  public void afterEach(ExtensionContext context) throws InterruptedException {
    afterAll(context);
    if (context.getExecutionException().isPresent()) {
      System.err.println("Log of Synod:\n" + log());
    }
  }

  @Override
  public synchronized void afterAll(ExtensionContext context) throws InterruptedException {
    if (context.getUniqueId().equals(owner)) {
      owner = null;
      addresses = null;
      // Unlike Process.destroy, this leaves the log's pipe open.
      process.toHandle().destroy();
      process.waitFor();
      logReader.join();
    }
  }

  private SynodCluster startShared() {
    try {
      start();
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      throw new IllegalStateException(error);
    }
    owner = "the JVM";
    return this;
  }

  private void start() throws IOException, InterruptedException {
    ProcessBuilder command = command(flags);
    command.command().add("--json");
    try {
      process = command.start();
    } catch (IOException error) {
      throw new IOException("cannot run synod; add it to the PATH, or set SYNOD_BINARY", error);
    }
    log.reset();
    logReader = new Thread(this::readLog, "synod-log");
    logReader.setDaemon(true);
    logReader.start();
    addresses = process.inputReader(UTF_8).readLine();
    if (addresses == null) {
      logReader.join();
      throw new IllegalStateException("the cluster has not started:\n" + log());
    }
  }

  private void readLog() {
    try {
      process.getErrorStream().transferTo(log);
    } catch (IOException error) {
      log.writeBytes(("cannot read the log: " + error).getBytes(UTF_8));
    }
  }

  private static ProcessBuilder command(List<?> words) {
    List<String> all = new ArrayList<>();
    all.add(System.getenv().getOrDefault("SYNOD_BINARY", "synod"));
    all.add("dev");
    words.forEach(word -> all.add(word.toString()));
    return new ProcessBuilder(all);
  }

  /** No address has a character that JSON escapes, so this needs no library. */
  private String address(String key) {
    if (addresses == null) {
      throw new IllegalStateException("the cluster does not run; add @RegisterExtension");
    }
    Matcher found = Pattern.compile('"' + key + "\":\"([^\"]*)").matcher(addresses);
    if (!found.find()) {
      throw new IllegalStateException("the cluster has no " + key + "; add --sasl or --tls");
    }
    return found.group(1);
  }
}
