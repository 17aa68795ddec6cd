import java.nio.ByteBuffer;
import java.util.List;

/** A replicated queue of jobs in one of the compared systems. */
interface JobQueue {
    /** Sends a job, and runs {@code confirmed} when the brokers have confirmed it. */
    void send(int key, byte[] job, boolean linger, Runnable confirmed) throws Exception;

    /** Runs a worker in the calling thread until {@code worker} is stopped. */
    void work(int index, Worker worker) throws Exception;

    /** The id of the broker that leads the first partition, counted from 1. */
    int leader() throws Exception;

    void close() throws Exception;

    interface Worker {
        boolean isStopped();

        /** Processes jobs. The queue acknowledges all of them afterwards. */
        void process(List<ByteBuffer> jobs) throws InterruptedException;

        /** Reports the outcome of the acknowledgements of so many jobs. */
        void acknowledged(int count, boolean isConfirmed);
    }
}
