// A client on librdkafka, for measuring brokers with one that none of them wrote.
//
//   load produce BROKERS TOPIC PARTITIONS RECORD_SIZE WARMUP_SECONDS SECONDS
//   load consume BROKERS TOPIC PARTITIONS RECORDS
//
// Uses librdkafka's defaults, but for acks=all and what is said below, and prints one line of JSON.
// `produce` writes as fast as it can and tells of the records acknowledged after the warm-up, over
// which time, and how many records the partitions hold in the end, which may not be fewer than were
// acknowledged. `consume` reads that many records, which are all there are, from the beginning; the
// clock starts with the first one. With LOAD_AUTHORITY, a PEM file, in the environment it speaks TLS.

#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

// Records taken from librdkafka at once.
#define TAKEN 1000

static int64_t acked, failed, measured;
static double measure_from, last_ack;

static double now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void delivered(rd_kafka_t *rk, const rd_kafka_message_t *message, void *opaque) {
    (void)rk, (void)opaque;
    if (message->err) {
        failed++;
        return;
    }
    acked++;
    // The clock is read for a few only: there may be millions in a second.
    if (measured > 0 || acked % 64 == 0) {
        if (measured % 64 == 0)
            last_ack = now();
        if (measured > 0 || last_ack >= measure_from)
            measured++;
    }
}

static _Noreturn void die(const char *what, const char *why) {
    fprintf(stderr, "load: %s: %s\n", what, why);
    exit(1);
}

static void set(rd_kafka_conf_t *conf, const char *key, const char *value) {
    char error[256];
    if (rd_kafka_conf_set(conf, key, value, error, sizeof error) != RD_KAFKA_CONF_OK)
        die(key, error);
}

static rd_kafka_t *client(rd_kafka_type_t type, rd_kafka_conf_t *conf, const char *brokers) {
    char error[256];
    set(conf, "bootstrap.servers", brokers);
    const char *authority = getenv("LOAD_AUTHORITY");
    if (authority) {
        set(conf, "security.protocol", "SSL");
        set(conf, "ssl.ca.location", authority);
    }
    rd_kafka_t *rk = rd_kafka_new(type, conf, error, sizeof error);
    if (!rk)
        die("rd_kafka_new", error);
    return rk;
}

static int produce(char **args) {
    const char *topic = args[1];
    int partitions = atoi(args[2]);
    size_t size = (size_t)atol(args[3]);
    double warmup = atof(args[4]), seconds = atof(args[5]);
    if (partitions < 1 || size < 1 || size > 16u << 20 || seconds <= 0)
        die("usage", "a number is out of range");

    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    set(conf, "acks", "all");
    set(conf, "queue.buffering.max.messages", "1000000");
    set(conf, "queue.buffering.max.kbytes", "131072");
    rd_kafka_conf_set_dr_msg_cb(conf, delivered);
    rd_kafka_t *rk = client(RD_KAFKA_PRODUCER, conf, args[0]);
    rd_kafka_topic_t *rkt = rd_kafka_topic_new(rk, topic, NULL);
    if (!rkt)
        die("rd_kafka_topic_new", rd_kafka_err2str(rd_kafka_last_error()));

    // Noise, so that nothing on the way can make it smaller.
    char *payload = malloc(size + (1 << 20));
    if (!payload)
        die("malloc", "no memory");
    uint64_t state = 88172645463325252u;
    for (size_t i = 0; i < size + (1 << 20); i++) {
        state ^= state << 13, state ^= state >> 7, state ^= state << 17;
        payload[i] = (char)state;
    }

    double begin = now(), end = begin + warmup + seconds;
    measure_from = begin + warmup;
    for (int64_t i = 0;; i++) {
        if (i % 256 == 0) {
            if (now() >= end)
                break;
            rd_kafka_poll(rk, 0);
        }
        char *value = payload + (size_t)(i * 61) % (1 << 20);
        while (rd_kafka_produce(rkt, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY, value, size, NULL, 0,
                                NULL) == -1) {
            if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
                die("produce", rd_kafka_err2str(rd_kafka_last_error()));
            rd_kafka_poll(rk, 1);
        }
    }
    if (rd_kafka_flush(rk, 60000) != RD_KAFKA_RESP_ERR_NO_ERROR)
        die("flush", "records are still under way after 60 s");
    double elapsed = now() - measure_from;

    int64_t held = 0;
    for (int partition = 0; partition < partitions; partition++) {
        int64_t low, high;
        rd_kafka_resp_err_t code =
            rd_kafka_query_watermark_offsets(rk, topic, partition, &low, &high, 10000);
        if (code)
            die("watermarks", rd_kafka_err2str(code));
        held += high - low;
    }
    printf("{\"acked\": %" PRId64 ", \"failed\": %" PRId64 ", \"measured\": %" PRId64
           ", \"seconds\": %.6f, \"held\": %" PRId64 "}\n",
           acked, failed, measured, elapsed, held);
    rd_kafka_topic_destroy(rkt);
    rd_kafka_destroy(rk);
    free(payload);
    return held < acked;
}

static int consume(char **args) {
    const char *topic = args[1];
    int partitions = atoi(args[2]);
    int64_t wanted = atoll(args[3]), taken = 0, bytes = 0;
    if (partitions < 1 || wanted < 1)
        die("usage", "a number is out of range");

    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    set(conf, "group.id", "load");
    set(conf, "enable.auto.commit", "false");
    // Otherwise it rests for up to a second whenever 100,000 records or 64 MB wait in its queue, and
    // that rest is measured, whoever the broker is.
    set(conf, "queued.min.messages", "10000000");
    set(conf, "queued.max.messages.kbytes", "1000000");
    set(conf, "fetch.error.backoff.ms", "0");
    rd_kafka_t *rk = client(RD_KAFKA_CONSUMER, conf, args[0]);
    rd_kafka_poll_set_consumer(rk);
    rd_kafka_topic_partition_list_t *all = rd_kafka_topic_partition_list_new(partitions);
    for (int partition = 0; partition < partitions; partition++)
        rd_kafka_topic_partition_list_add(all, topic, partition)->offset = RD_KAFKA_OFFSET_BEGINNING;
    rd_kafka_resp_err_t code = rd_kafka_assign(rk, all);
    if (code)
        die("assign", rd_kafka_err2str(code));

    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(rk);
    static rd_kafka_message_t *messages[TAKEN];
    double begin = 0;
    while (taken < wanted) {
        // It waits until it has as many as it was asked for.
        size_t most = wanted - taken < TAKEN ? (size_t)(wanted - taken) : TAKEN;
        ssize_t count = rd_kafka_consume_batch_queue(queue, 30000, messages, most);
        if (count <= 0)
            die("consume", "no record for 30 s");
        if (begin == 0)
            begin = now();
        for (ssize_t i = 0; i < count; i++) {
            if (messages[i]->err)
                die("consume", rd_kafka_message_errstr(messages[i]));
            taken++, bytes += (int64_t)messages[i]->len;
            rd_kafka_message_destroy(messages[i]);
        }
    }
    printf("{\"consumed\": %" PRId64 ", \"bytes\": %" PRId64 ", \"seconds\": %.6f}\n", taken, bytes,
           now() - begin);
    rd_kafka_queue_destroy(queue);
    rd_kafka_topic_partition_list_destroy(all);
    rd_kafka_consumer_close(rk);
    rd_kafka_destroy(rk);
    return taken != wanted;
}

int main(int argc, char **argv) {
    if (argc == 8 && strcmp(argv[1], "produce") == 0)
        return produce(argv + 2);
    if (argc == 6 && strcmp(argv[1], "consume") == 0)
        return consume(argv + 2);
    die("usage", "load produce BROKERS TOPIC PARTITIONS RECORD_SIZE WARMUP_SECONDS SECONDS, or "
                 "load consume BROKERS TOPIC PARTITIONS RECORDS");
}
