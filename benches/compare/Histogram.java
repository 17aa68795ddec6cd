import java.util.Locale;

/** Durations in nanoseconds, with 128 buckets for each power of two. */
final class Histogram {
    private static final int BITS = 7;
    private final long[] counts = new long[Long.SIZE << BITS];
    private long total;

    void add(long nanoseconds) {
        long value = Math.max(nanoseconds, 1 << BITS);
        int shift = Long.SIZE - 1 - Long.numberOfLeadingZeros(value) - BITS;
        counts[(shift << BITS) + (int) (value >> shift) - (1 << BITS)]++;
        total++;
    }

    void merge(Histogram other) {
        for (int bucket = 0; bucket < counts.length; bucket++) {
            counts[bucket] += other.counts[bucket];
        }
        total += other.total;
    }

    /** The quantile as a JSON value: null if there are no samples. */
    String milliseconds(double quantile) {
        if (total == 0) {
            return "null";
        }
        int bucket = 0;
        for (long seen = counts[0]; seen < total * quantile; seen += counts[bucket]) {
            bucket++;
        }
        double middle = (1 << BITS) + bucket % (1 << BITS) + 0.5;
        return String.format(Locale.ROOT, "%.3f", Math.scalb(middle, bucket >> BITS) / 1e6);
    }
}
