import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatRequestData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatRequestData.TopicPartitions;
import org.apache.kafka.common.message.FindCoordinatorRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.ConsumerGroupHeartbeatRequest;
import org.apache.kafka.common.requests.ConsumerGroupHeartbeatResponse;
import org.apache.kafka.common.requests.FindCoordinatorRequest;
import org.apache.kafka.common.requests.FindCoordinatorResponse;
import org.apache.kafka.common.requests.RequestHeader;

/**
 * One more member joins a stable KIP-848 group. Counts the partitions that change their owner, and
 * those that are revoked only to return to the same member.
 *
 * <p>A thousand real consumers would saturate a small machine, so these members only send
 * heartbeats, each on its own connection. A partition with two owners fails the run.
 */
final class GroupJoin {
    private static final long HEARTBEAT_MS = 250;
    private static final short VERSION = 1;
    private static final RequestHeader HEADER =
            new RequestHeader(ApiKeys.CONSUMER_GROUP_HEARTBEAT, VERSION, "join", 0);

    /** The name of the topic and of the group. */
    private final String name;

    private final Admin admin;
    private final List<Member> members = new ArrayList<>();
    private final Map<Integer, Member> owners = new HashMap<>();
    private final Set<Integer> revoked = new HashSet<>();
    private final int memberCount;
    private final int partitionCount;

    GroupJoin(Map<String, String> options) {
        memberCount = Integer.parseInt(options.get("members"));
        partitionCount = 2 * memberCount + 2;
        name = options.get("queue") + "-join";
        admin = Admin.create(Map.of("bootstrap.servers", options.get("bootstrap")));
    }

    Map<String, Object> run() throws Exception {
        JavaLoad.createTopic(admin, new NewTopic(name, partitionCount, (short) 1));
        Node coordinator = findCoordinator();
        while (members.size() < memberCount) {
            members.add(new Member(coordinator));
        }
        stabilize();
        var before = Map.copyOf(owners);
        revoked.clear();
        long begin = System.nanoTime();
        members.add(new Member(coordinator));
        stabilize();
        double seconds = (double) (System.nanoTime() - begin) / JavaLoad.SECOND;
        long moved = revoked.stream().filter(it -> owners.get(it) != before.get(it)).count();
        for (Member member : members) {
            member.socket.close();
        }
        admin.close();
        return Map.of("seconds", seconds, "moved", moved, "paused", revoked.size() - moved);
    }

    /** Sends heartbeats until all members have the same epoch and a fair share. */
    private void stabilize() throws Exception {
        long deadline = System.nanoTime() + JavaLoad.TIMEOUT;
        while (true) {
            for (Member member : members) {
                member.send();
            }
            for (Member member : members) {
                member.receive();
            }
            int epoch = members.get(0).epoch;
            if (owners.size() == partitionCount
                    && members.stream().allMatch(it -> it.epoch == epoch && it.hasFairShare())) {
                return;
            }
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("the group did not become stable");
            }
            Thread.sleep(HEARTBEAT_MS);
        }
    }

    private static Socket connect(String host, int port) throws IOException {
        var socket = new Socket(host, port);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout((int) (JavaLoad.TIMEOUT / 1_000_000));
        return socket;
    }

    private static void write(Socket socket, RequestHeader header, AbstractRequest request)
            throws IOException {
        ByteBuffer body = request.serializeWithHeader(header);
        var frame = ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body);
        socket.getOutputStream().write(frame.array());
    }

    private static AbstractResponse read(Socket socket, RequestHeader header) throws IOException {
        var input = new DataInputStream(socket.getInputStream());
        var body = ByteBuffer.wrap(input.readNBytes(input.readInt()));
        return AbstractResponse.parseResponse(body, header);
    }

    /** Retries while the offsets topic is being created. */
    private Node findCoordinator() throws Exception {
        Node any = admin.describeCluster().nodes().get().iterator().next();
        var header = new RequestHeader(ApiKeys.FIND_COORDINATOR, (short) 3, "join", 0);
        var data = new FindCoordinatorRequestData().setKey(name);
        var request = new FindCoordinatorRequest.Builder(data).build(header.apiVersion());
        try (Socket socket = connect(any.host(), any.port())) {
            for (long deadline = System.nanoTime() + JavaLoad.TIMEOUT; ; Thread.sleep(100)) {
                write(socket, header, request);
                var response = (FindCoordinatorResponse) read(socket, header);
                if (!response.hasError()) {
                    return response.node();
                }
                if (System.nanoTime() > deadline) {
                    throw response.error().exception();
                }
            }
        }
    }

    private final class Member {
        private final String id = Uuid.randomUuid().toString();
        private final Socket socket;
        private int epoch;
        private List<TopicPartitions> owned = List.of();

        /** Whether the coordinator has yet to hear of a change of {@code owned}. */
        private boolean hasChanged = true;

        Member(Node coordinator) throws IOException {
            socket = connect(coordinator.host(), coordinator.port());
        }

        void send() throws IOException {
            var data = new ConsumerGroupHeartbeatRequestData();
            data.setGroupId(name).setMemberId(id).setMemberEpoch(epoch);
            data.setTopicPartitions(hasChanged ? owned : null);
            if (epoch == 0) {
                data.setRebalanceTimeoutMs(300_000).setSubscribedTopicNames(List.of(name));
            }
            write(socket, HEADER, new ConsumerGroupHeartbeatRequest.Builder(data).build(VERSION));
        }

        void receive() throws IOException {
            var data = ((ConsumerGroupHeartbeatResponse) read(socket, HEADER)).data();
            Errors error = Errors.forCode(data.errorCode());
            if (epoch == 0 && error.exception() instanceof RetriableException) {
                return;
            }
            error.maybeThrow();
            epoch = data.memberEpoch();
            hasChanged = data.assignment() != null;
            if (hasChanged) {
                List<Integer> previous = partitions();
                previous.forEach(owners::remove);
                owned = new ArrayList<>();
                for (var topic : data.assignment().topicPartitions()) {
                    var entry = new TopicPartitions().setTopicId(topic.topicId());
                    owned.add(entry.setPartitions(topic.partitions()));
                }
                for (int partition : partitions()) {
                    if (owners.put(partition, this) != null) {
                        throw new IllegalStateException(partition + " has two owners");
                    }
                }
                previous.stream().filter(it -> !owners.containsKey(it)).forEach(revoked::add);
            }
        }

        private List<Integer> partitions() {
            return owned.stream().flatMap(it -> it.partitions().stream()).toList();
        }

        boolean hasFairShare() {
            int surplus = partitions().size() - partitionCount / members.size();
            return surplus == 0 || surplus == 1;
        }
    }
}
