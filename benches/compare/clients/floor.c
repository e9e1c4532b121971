/* The floor for small.c: a server that makes only the system calls which a broker with a file for each partition needs.
 *
 *   floor PORT DIRECTORY SYNC PARTITION_AT RESPONSE_BYTES
 *
 * A turn receives each ready request, writes once to each of their partitions, and responds with zeros. With SYNC 1, it first
 * overwrites a part of a journal with the requests and syncs it. It checks nothing. */
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#define READY_MAX 256
#define REQUEST_BYTES_MAX 256
#define JOURNAL_BYTES (8 << 20)

struct buffer {
    int file;
    long used;
    unsigned char bytes[READY_MAX * REQUEST_BYTES_MAX];
};

/* One for each value of the partition's low byte. */
static struct buffer logs[256], journal;

static int create(const char *name) {
    int file = creat(name, 0600);
    if (file < 0) err(1, "%s", name);
    return file;
}

static void sync_journal(void) {
    static long position;
    if (position + journal.used > JOURNAL_BYTES) position = 0;
    if (pwrite(journal.file, journal.bytes, journal.used, position) != journal.used || fdatasync(journal.file)) err(1, "journal");
    position += journal.used;
}

static void write_log(struct buffer *log) {
    if (!log->file) {
        char name[16];
        snprintf(name, sizeof name, "log.%d", (int)(log - logs));
        log->file = create(name);
    }
    if (write(log->file, log->bytes, log->used) != log->used) err(1, "write");
    log->used = 0;
}

int main(int count, char **arguments) {
    if (count != 6 || chdir(arguments[2])) errx(2, "see the head of floor.c for the arguments");
    int syncs = atoi(arguments[3]), partition_at = atoi(arguments[4]), response_bytes = atoi(arguments[5]);
    static const char zeros[4096];
    journal.file = create("journal");
    /* Page by page, as the broker does: a large write gives the file large pages, which make each small sync slower. */
    for (long filled = 0; filled < JOURNAL_BYTES; filled += sizeof zeros)
        if (write(journal.file, zeros, sizeof zeros) != sizeof zeros) err(1, "journal");
    fsync(journal.file);

    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(arguments[1])), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int poller = epoll_create1(0), listener = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 1024)) err(1, "listen");
    epoll_ctl(poller, EPOLL_CTL_ADD, listener, &(struct epoll_event){.events = EPOLLIN, .data.fd = listener});

    for (;; journal.used = 0) {
        struct epoll_event ready[READY_MAX];
        struct buffer *dirty[READY_MAX];
        int clients[READY_MAX], client_count = 0, dirty_count = 0;
        int found = epoll_wait(poller, ready, READY_MAX, -1);
        for (int event = 0; event < found; event++) {
            int client = ready[event].data.fd;
            if (client == listener) {
                client = accept(listener, NULL, NULL);
                epoll_ctl(poller, EPOLL_CTL_ADD, client, &(struct epoll_event){.events = EPOLLIN | EPOLLET, .data.fd = client});
                continue;
            }
            unsigned char *request = journal.bytes + journal.used;
            long size = recv(client, request, REQUEST_BYTES_MAX, 0);
            if (size <= 0) {
                close(client);
                continue;
            }
            struct buffer *log = &logs[request[partition_at + 3]];
            if (!log->used) dirty[dirty_count++] = log;
            memcpy(log->bytes + log->used, request, size);
            log->used += size;
            journal.used += size;
            clients[client_count++] = client;
        }
        while (dirty_count) write_log(dirty[--dirty_count]);
        if (syncs && journal.used) sync_journal();
        for (int i = 0; i < client_count; i++) send(clients[i], zeros, response_bytes, MSG_NOSIGNAL);
    }
}
