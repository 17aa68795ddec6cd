import io.etcd.jetcd.*;
import io.etcd.jetcd.op.*;
import io.etcd.jetcd.options.*;
import io.etcd.jetcd.watch.WatchEvent;
import java.util.concurrent.*;

/** jetcd uses keys, a transaction, a watch, a lease, a lock and an election. Run it with -ea. */
public class Tour {
    public static void main(String[] args) throws Exception {
        try (Client client = Client.builder().endpoints(args[0], args[0]).build()) {
            KV keys = client.getKVClient();
            var events = new LinkedBlockingQueue<WatchEvent>();
            var deletes = WatchOption.builder().withRevision(1).withNoPut(true).withPrevKV(true).build();
            client.getWatchClient().watch(text("a"), deletes, it -> events.addAll(it.getEvents()));
            long lease = client.getLeaseClient().grant(60).get().getID();
            assert client.getLeaseClient().keepAliveOnce(lease).get().getTTL() == 60;

            keys.put(text("a"), text("1")).get();
            var isOne = new Cmp(text("a"), Cmp.Op.EQUAL, CmpTarget.value(text("1")));
            var put = Op.put(text("a"), text("2"), PutOption.builder().withLeaseId(lease).build());
            assert keys.txn().If(isOne).Then(put).commit().get().isSucceeded();
            assert keys.get(text("a")).get().getKvs().get(0).getVersion() == 2;

            var held = client.getLockClient().lock(text("l"), lease).get().getKey();
            var next = client.getLockClient().lock(text("l"), 0);
            client.getLockClient().unlock(held).get();
            assert !next.get().getKey().equals(held);

            Election election = client.getElectionClient();
            election.proclaim(election.campaign(text("e"), lease, text("x")).get().getLeader(), text("y")).get();
            assert election.leader(text("e")).get().getKv().getValue().equals(text("y"));

            client.getLeaseClient().revoke(lease).get();
            assert events.poll(60, TimeUnit.SECONDS).getPrevKV().getValue().equals(text("2"));
            assert client.getClusterClient().listMember().get().getMembers().size() == 1;
        }
    }

    static ByteSequence text(String text) {
        return ByteSequence.from(text.getBytes());
    }
}
