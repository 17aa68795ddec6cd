// A TCP proxy on loopback that delays all bytes in both directions, without limiting their rate.
//
//     delay LISTEN_PORT TARGET_PORT ONE_WAY_US
#define _GNU_SOURCE
#include <err.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { CHUNK_COUNT = 32, SECOND = 1000000000 };

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

// Runs in a process of its own, until either socket is closed.
static void forward(int source, int sink, long delay) {
    static struct chunk {
        long due, size;
        char bytes[256 << 10];
    } chunks[CHUNK_COUNT];
    setsockopt(sink, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    for (size_t head = 0, tail = 0;;) {
        struct chunk *first = &chunks[head % CHUNK_COUNT], *next = &chunks[tail % CHUNK_COUNT];
        long wait = head < tail ? first->due - now() : SECOND;
        struct timespec timeout = {wait / SECOND, wait % SECOND};
        struct pollfd input = {source, POLLIN, 0};
        if (wait <= 0) {
            if (first->size <= 0 || send(sink, first->bytes, first->size, MSG_NOSIGNAL) < 0) {
                shutdown(sink, SHUT_RDWR);
                exit(0);
            }
            if (++head == tail) {
                head = tail = 0;
            }
        } else if (ppoll(&input, tail - head < CHUNK_COUNT, &timeout, NULL) > 0) {
            next->size = read(source, next->bytes, sizeof next->bytes);
            next->due = now() + delay;
            tail++;
        }
    }
}

static struct sockaddr_in loopback(char *port) {
    return (struct sockaddr_in){AF_INET, htons(atoi(port)), {htonl(INADDR_LOOPBACK)}, {0}};
}

int main(int count, char **arguments) {
    if (count != 4) {
        errx(2, "expected LISTEN_PORT TARGET_PORT ONE_WAY_US");
    }
    struct sockaddr_in own = loopback(arguments[1]), target = loopback(arguments[2]);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, &own, sizeof own) || listen(listener, 128)) {
        err(1, "cannot listen on port %s", arguments[1]);
    }
    signal(SIGCHLD, SIG_IGN);
    prctl(PR_SET_TIMERSLACK, 1);
    fclose(stdout);
    for (;;) {
        int ends[] = {accept(listener, NULL, NULL), socket(AF_INET, SOCK_STREAM, 0)};
        int is_connected = connect(ends[1], &target, sizeof target) == 0;
        for (int from = 0; is_connected && from < 2; from++) {
            if (fork() == 0) {
                forward(ends[from], ends[1 - from], atol(arguments[3]) * 1000);
            }
        }
        close(ends[0]);
        close(ends[1]);
    }
}
