// A link between two network namespaces that delays all IP packets, without limiting their rate.
// Each namespace gets a device NAME. While the process is stopped, the link is cut.
//
//     link NAME NAMESPACE_FILE NAMESPACE_FILE ONE_WAY_US
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

// A direction holds 144 MB in full packets. Beyond that, the device's own queue overflows.
enum { PACKET_COUNT = 16384, MAX_PACKET_SIZE = 9000, SECOND = 1000000000 };

// The packets that one end has sent, and the other has not received.
static struct direction {
    size_t head, tail;
    struct packet {
        long due, size;
        char bytes[MAX_PACKET_SIZE];
    } packets[PACKET_COUNT];
} directions[2];

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

static int create_device(const char *name, const char *namespace) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name);
    if (setns(open(namespace, O_RDONLY), CLONE_NEWNET)) {
        err(1, "cannot enter %s", namespace);
    }
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request)) {
        err(1, "cannot create %s in %s", name, namespace);
    }
    return device;
}

static int has_room(const struct direction *direction) {
    return direction->tail - direction->head < PACKET_COUNT;
}

static void take(struct direction *direction, int source, long delay) {
    for (int count = 0; count < 64 && has_room(direction); count++) {
        struct packet *packet = &direction->packets[direction->tail % PACKET_COUNT];
        packet->size = read(source, packet->bytes, sizeof packet->bytes);
        if (packet->size <= 0) {
            return;
        }
        packet->due = now() + delay;
        direction->tail++;
    }
}

// Delivers the packets that are due, and returns when the next one is.
static long deliver(struct direction *direction, int sink) {
    for (; direction->head < direction->tail; direction->head++) {
        struct packet *packet = &direction->packets[direction->head % PACKET_COUNT];
        if (packet->due > now()) {
            return packet->due;
        }
        // A device that is down refuses the packet, which is then lost.
        (void)!write(sink, packet->bytes, packet->size);
    }
    return now() + SECOND;
}

int main(int count, char **arguments) {
    if (count != 5) {
        errx(2, "expected NAME NAMESPACE_FILE NAMESPACE_FILE ONE_WAY_US");
    }
    long delay = atol(arguments[4]) * 1000;
    struct pollfd ends[2];
    for (int end = 0; end < 2; end++) {
        ends[end].fd = create_device(arguments[1], arguments[2 + end]);
    }
    prctl(PR_SET_TIMERSLACK, 1);
    fclose(stdout);
    for (;;) {
        long next = now() + SECOND;
        for (int end = 0; end < 2; end++) {
            take(&directions[end], ends[end].fd, delay);
            long due = deliver(&directions[end], ends[1 - end].fd);
            next = due < next ? due : next;
            ends[end].events = has_room(&directions[end]) ? POLLIN : 0;
        }
        long wait = next - now();
        if (wait > 0) {
            ppoll(ends, 2, &(struct timespec){wait / SECOND, wait % SECOND}, NULL);
        }
    }
}
