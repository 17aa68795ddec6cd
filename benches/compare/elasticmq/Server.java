import org.elasticmq.rest.sqs.SQSRestServerBuilder;

/** Runs ElasticMQ in memory on loopback, and prints its address. */
public class Server {
    public static void main(String[] arguments) {
        var server = SQSRestServerBuilder.withInterface("127.0.0.1").withDynamicPort().start();
        System.out.println("sqs=127.0.0.1:" + server.waitUntilStarted().localAddress().getPort());
    }
}
