import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.MessageProperties;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** RabbitMQ's quorum queues, one for each partition, with publisher confirms and manual acks. */
final class QuorumQueue implements JobQueue {
    /** Twice a share consumer's max.poll.records, so that a worker does not wait for its acks. */
    private static final int PREFETCH = 1000;

    private final String[] addresses;
    private final String name;
    private final List<Publisher> publishers = new ArrayList<>();
    private final List<Connection> connections = new CopyOnWriteArrayList<>();

    /** Clients connect to the node that follows their queue's leader by this distance. */
    private final int distance;

    QuorumQueue(String bootstrap, String name, int partitions, boolean avoidLeader)
            throws Exception {
        addresses = bootstrap.split(",");
        this.name = name;
        distance = avoidLeader ? 1 : 0;
        for (int partition = 0; partition < partitions; partition++) {
            // The node that declares a queue leads it.
            Channel channel = connect(partition);
            channel.queueDeclare(
                    name + partition, true, false, false, Map.of("x-queue-type", "quorum"));
            channel.getConnection().close();
            publishers.add(new Publisher(name + partition, connect(partition + distance)));
        }
    }

    private Channel connect(int node) throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri("amqp://" + addresses[node % addresses.length]);
        Connection connection = factory.newConnection();
        connections.add(connection);
        return connection.createChannel();
    }

    @Override
    public void send(int key, byte[] job, boolean linger, Runnable confirmed) throws Exception {
        publishers.get(key % publishers.size()).send(job, confirmed);
    }

    @Override
    public void work(int index, Worker worker) throws Exception {
        int partition = index % publishers.size();
        Channel channel = connect(partition + distance);
        channel.basicQos(PREFETCH);
        var arrived = new LinkedBlockingQueue<Delivery>();
        channel.basicConsume(name + partition, false, (tag, it) -> arrived.add(it), tag -> {});
        while (!worker.isStopped()) {
            Delivery first = arrived.poll(1, TimeUnit.SECONDS);
            if (first == null) {
                continue;
            }
            var batch = new ArrayList<>(List.of(first));
            arrived.drainTo(batch, PREFETCH / 2);
            worker.process(batch.stream().map(it -> ByteBuffer.wrap(it.getBody())).toList());
            // One ack covers the batch. AMQP does not confirm it.
            channel.basicAck(batch.get(batch.size() - 1).getEnvelope().getDeliveryTag(), true);
            worker.acknowledged(batch.size(), true);
        }
    }

    @Override
    public int leader() {
        return 1;
    }

    @Override
    public void close() {
        connections.forEach(it -> it.abort(0));
    }

    private static final class Publisher {
        private final String queue;
        private final Channel channel;
        private final ConcurrentSkipListMap<Long, Runnable> pending = new ConcurrentSkipListMap<>();

        Publisher(String queue, Channel channel) throws Exception {
            this.queue = queue;
            this.channel = channel;
            channel.confirmSelect();
            channel.addConfirmListener(
                    (tag, multiple) -> {
                        var confirmed = pending.subMap(multiple ? 0 : tag, true, tag, true);
                        confirmed.values().forEach(Runnable::run);
                        confirmed.clear();
                    },
                    (tag, multiple) -> JavaLoad.fail(new Error(queue + " rejected a job")));
        }

        void send(byte[] job, Runnable confirmed) throws Exception {
            pending.put(channel.getNextPublishSeqNo(), confirmed);
            channel.basicPublish("", queue, MessageProperties.MINIMAL_PERSISTENT_BASIC, job);
        }
    }
}
