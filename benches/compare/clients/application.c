/* The traffic of ordinary applications, through librdkafka: keyed JSON events of about 300 bytes from several idempotent producers at a fixed
 * rate, read live by several consumer groups that commit. The topic must exist.
 *
 *   application BROKER TOPIC PRODUCERS GROUPS RECORDS_PER_SECOND SECONDS CODEC LINGER_MS BROKER_PID [acks]
 *
 * Prints one JSON line: the CPU time of the broker during the traffic and, with groups, the latency from when a record was due to when a
 * consumer had it. With `acks`, also the latency until its acknowledgement. Latencies of the first second are left out. */
#include <pthread.h>
#include <rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static char *broker, *topic;
static long total, rate;
static double begin;
static float *latencies, *write_latencies;
static _Atomic long measured, acknowledged, assigned;

static double seconds(clockid_t clock) {
    struct timespec t;
    clock_gettime(clock, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static double now(void) { return seconds(CLOCK_MONOTONIC); }

static void die(const char *why) {
    fprintf(stderr, "application: %s\n", why);
    _Exit(1);
}

static void delivered(rd_kafka_t *handle, const rd_kafka_message_t *message, void *opaque) {
    (void)handle, (void)opaque;
    if (message->err) die(rd_kafka_err2str(message->err));
    long number = (long)message->_private;
    if (number > rate) write_latencies[acknowledged++] = (float)(now() - begin - (double)number / (double)rate) * 1000;
}

static void *poll_acks(void *handle) {
    while (rd_kafka_poll(handle, 1000) >= 0) continue;
    return NULL;
}

static rd_kafka_t *client(rd_kafka_type_t type, const char **settings) {
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    char error[500];
    rd_kafka_conf_set(conf, "bootstrap.servers", broker, error, sizeof error);
    rd_kafka_conf_set(conf, "socket.nagle.disable", "true", error, sizeof error);
    for (; *settings; settings += 2)
        if (rd_kafka_conf_set(conf, settings[0], settings[1], error, sizeof error)) die(error);
    if (type == RD_KAFKA_PRODUCER) rd_kafka_conf_set_dr_msg_cb(conf, delivered);
    rd_kafka_t *handle = rd_kafka_new(type, conf, error, sizeof error);
    if (!handle) die(error);
    return handle;
}

static void *consume(void *number) {
    char group[300];
    snprintf(group, sizeof group, "%s-%ld", topic, (long)number);
    rd_kafka_t *handle = client(RD_KAFKA_CONSUMER, (const char *[]){"group.id", group, "auto.offset.reset", "earliest", "auto.commit.interval.ms", "1000", NULL});
    rd_kafka_poll_set_consumer(handle);
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1), *mine;
    rd_kafka_topic_partition_list_add(topics, topic, -1);
    rd_kafka_subscribe(handle, topics);
    do {
        rd_kafka_consumer_poll(handle, 50);
        rd_kafka_assignment(handle, &mine);
    } while (!mine->cnt);
    assigned++;
    for (long got = 0; got < total; got++) {
        rd_kafka_message_t *m = rd_kafka_consumer_poll(handle, 30000);
        if (!m || m->err) die(m ? rd_kafka_message_errstr(m) : "no record for 30 s");
        double due = strtod((char *)m->payload + strlen("{\"due\":"), NULL);
        if (due > begin + 1) latencies[measured++] = (float)(now() - due) * 1000;
        rd_kafka_message_destroy(m);
    }
    return NULL;
}

static int ascending(const void *a, const void *b) { return (*(float *)a > *(float *)b) - (*(float *)a < *(float *)b); }

int main(int count, char **args) {
    int with_acks = count == 11 && !strcmp(args[10], "acks");
    if (count != 10 + with_acks) die("usage: application BROKER TOPIC PRODUCERS GROUPS RECORDS_PER_SECOND SECONDS CODEC LINGER_MS BROKER_PID [acks]");
    broker = args[1], topic = args[2];
    long producers = atol(args[3]), groups = atol(args[4]);
    rate = atol(args[5]);
    total = rate * atol(args[6]);
    latencies = malloc(sizeof *latencies * (size_t)(total * groups));
    write_latencies = malloc(sizeof *write_latencies * (size_t)total);
    pthread_t threads[groups + 1], poller;
    rd_kafka_t *handles[producers];
    rd_kafka_topic_t *outs[producers];
    for (long i = 0; i < groups; i++) pthread_create(&threads[i], NULL, consume, (void *)i);
    const char *settings[] = {"enable.idempotence", "true", "compression.type", args[7], "linger.ms", args[8], "delivery.report.only.error", with_acks ? "false" : "true", NULL};
    for (long i = 0; i < producers; i++) {
        handles[i] = client(RD_KAFKA_PRODUCER, settings);
        outs[i] = rd_kafka_topic_new(handles[i], topic, NULL);
        if (with_acks) pthread_create(&poller, NULL, poll_acks, handles[i]);
    }
    while (assigned < groups) usleep(10000);
    if (groups) sleep(1);
    clockid_t broker_clock;
    if (clock_getcpuclockid(atoi(args[9]), &broker_clock)) die("BROKER_PID names no process");
    double cpu = seconds(broker_clock);
    begin = now();
    for (long i = 0; i < total; i++) {
        double due = begin + (double)i / (double)rate, early = due - now();
        if (early > 0) usleep((useconds_t)(early * 1e6));
        if (i == rate) fputs("measuring\n", stderr);
        char key[32], value[400];
        int key_length = snprintf(key, sizeof key, "customer-%ld", random() % 100000);
        int length = snprintf(value, sizeof value,
            "{\"due\":%.6f,\"id\":\"%08lx%08lx\",\"type\":\"order.updated\",\"customer\":\"%s\",\"items\":[{\"sku\":\"A-%ld\",\"quantity\":%ld,\"cents\":%ld}],"
            "\"shipping\":{\"country\":\"NL\",\"method\":\"standard\",\"insured\":false},\"source\":\"checkout-service\",\"schema\":\"orders/v3\",\"currency\":\"EUR\"}",
            due, random(), random(), key, random() % 5000, random() % 9, random() % 20000);
        while (rd_kafka_produce(outs[i % producers], -1, RD_KAFKA_MSG_F_COPY, value, (size_t)length, key, (size_t)key_length, (void *)i)) usleep(1000);
    }
    for (long i = 0; i < groups; i++) pthread_join(threads[i], NULL);
    for (long i = 0; i < producers; i++)
        if (rd_kafka_flush(handles[i], 60000)) die("records are still in flight after 60 s");
    printf("{\"CPU, s\": %.3f", seconds(broker_clock) - cpu);
    qsort(latencies, (size_t)measured, sizeof *latencies, ascending);
    if (measured) printf(", \"p50, ms\": %.2f, \"p99, ms\": %.2f", latencies[measured / 2], latencies[measured * 99 / 100]);
    qsort(write_latencies, (size_t)acknowledged, sizeof *write_latencies, ascending);
    if (acknowledged) printf(", \"write p50, ms\": %.2f, \"write p99, ms\": %.2f", write_latencies[acknowledged / 2], write_latencies[acknowledged * 99 / 100]);
    puts("}");
    fflush(stdout);
    _Exit(0);
}
