/* Producers that each send one request and wait for its response. It is cheap, so that the server is the limit.
 *
 *   small PORT CONNECTIONS REQUESTS FILE PARTITIONS RESPONSE_BYTES ERROR_AT
 *
 * FILE has a request for each partition, all of one size; the connections take them in turn. Prints its duration as JSON. */
#include <arpa/inet.h>
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

static double seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec * 1e-9;
}

int main(int count, char **arguments) {
    if (count != 8) errx(2, "see the head of small.c for the arguments");
    int connections = atoi(arguments[2]), partitions = atoi(arguments[5]), response_bytes = atoi(arguments[6]), error_at = atoi(arguments[7]);
    long unsent = atol(arguments[3]), unanswered = unsent;
    static char requests[1 << 20], response[4096];
    FILE *file = fopen(arguments[4], "rb");
    if (!file) err(1, "%s", arguments[4]);
    long size = fread(requests, 1, sizeof requests, file) / partitions;

    struct sockaddr_in server = {.sin_family = AF_INET, .sin_port = htons(atoi(arguments[1])), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int poller = epoll_create1(0), sockets[connections];
    struct epoll_event ready[connections];
    for (int i = 0; i < connections; i++) {
        sockets[i] = socket(AF_INET, SOCK_STREAM, 0);
        ready[i] = (struct epoll_event){.events = EPOLLIN, .data.u32 = i};
        if (connect(sockets[i], (struct sockaddr *)&server, sizeof server) || epoll_ctl(poller, EPOLL_CTL_ADD, sockets[i], &ready[i])) err(1, "connect");
    }

    double start = seconds();
    for (int found = connections, is_first = 1; unanswered > 0; is_first = 0) {
        if (!is_first && (found = epoll_wait(poller, ready, connections, 60000)) < 1) errx(1, "no response within a minute");
        for (int event = 0; event < found; event++) {
            int i = ready[event].data.u32;
            if (!is_first) {
                if (recv(sockets[i], response, response_bytes, MSG_WAITALL) != response_bytes) errx(1, "a connection was closed");
                if (response[error_at] || response[error_at + 1]) errx(1, "Produce got error %d", response[error_at + 1]);
                unanswered--;
            }
            if (unsent-- > 0 && send(sockets[i], requests + i % partitions * size, size, 0) != size) err(1, "send");
        }
    }
    printf("{\"seconds\": %f}\n", seconds() - start);
}
