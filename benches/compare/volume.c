// A cloud volume: a disk image in memory, served through FUSE as one file for a loop device.
//
//     volume FILE SIZE BYTES_PER_SECOND OPERATIONS_PER_SECOND LATENCY_US
//
// Reads and writes pass both limits in the order of their arrival, and then take the latency
// concurrently. The volume has no cache, so a flush is free.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <math.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { MAX_SIZE = 256 << 10, QUEUE_LENGTH = 1024 };

// Unused capacity is saved for this many seconds.
static const double BURST = 0.01;

static struct operation {
    double due;
    uint64_t id, offset;
    uint32_t size, opcode;
} queue[QUEUE_LENGTH];

static size_t head, tail, image_size;
static double byte_rate, operation_rate, latency;
static char *image;
static int fuse;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void respond(uint64_t id, int error, void *body, size_t size) {
    struct fuse_out_header header = {sizeof header + size, -error, id};
    if (writev(fuse, (struct iovec[]){{&header, sizeof header}, {body, size}}, 2) < 0) {
        warn("response");
    }
}

static void enqueue(struct fuse_in_header *header, uint64_t offset, uint32_t size) {
    static double bytes_paid, operations_paid, admitted;
    admitted = fmax(admitted, now());
    bytes_paid = fmax(bytes_paid, admitted - BURST) + size / byte_rate;
    operations_paid = fmax(operations_paid, admitted - BURST) + 1 / operation_rate;
    admitted = fmax(admitted, fmax(bytes_paid, operations_paid));
    queue[tail++ % QUEUE_LENGTH] =
        (struct operation){admitted + latency, header->unique, offset, size, header->opcode};
}

static void handle(struct fuse_in_header *header) {
    // A read has its offset and size at the same places.
    struct fuse_write_in *io = (void *)(header + 1);
    struct fuse_init_out init = {
        .major = 7, .minor = 31, .max_write = MAX_SIZE, .max_pages = 256,
        .flags = FUSE_ASYNC_READ | FUSE_BIG_WRITES | FUSE_ASYNC_DIO | FUSE_MAX_PAGES,
        .max_background = QUEUE_LENGTH / 2, .congestion_threshold = QUEUE_LENGTH / 2,
    };
    struct fuse_attr_out attributes = {
        .attr_valid = 1 << 30,
        .attr = {.ino = 1, .size = image_size, .mode = S_IFREG | 0600, .nlink = 1},
    };
    struct fuse_open_out opened = {.open_flags = FOPEN_DIRECT_IO};
    switch (header->opcode) {
    case FUSE_INIT:
        return respond(header->unique, 0, &init, sizeof init);
    case FUSE_GETATTR:
    case FUSE_SETATTR:
        return respond(header->unique, 0, &attributes, sizeof attributes);
    case FUSE_OPEN:
        return respond(header->unique, 0, &opened, sizeof opened);
    case FUSE_WRITE:
        memcpy(image + io->offset, io + 1, io->size);
        // fall through
    case FUSE_READ:
        return enqueue(header, io->offset, io->size);
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        return;
    default:
        return respond(header->unique, ENOSYS, NULL, 0);
    }
}

int main(int count, char **arguments) {
    static uint64_t request[2 * MAX_SIZE / 8];
    if (count != 6) {
        errx(2, "expected FILE SIZE BYTES_PER_SECOND OPERATIONS_PER_SECOND LATENCY_US");
    }
    image_size = atoll(arguments[2]);
    byte_rate = atof(arguments[3]);
    operation_rate = atof(arguments[4]);
    latency = atof(arguments[5]) / 1e6;
    // Page faults would otherwise delay the first write to each block.
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE;
    image = mmap(NULL, image_size, PROT_READ | PROT_WRITE, flags, -1, 0);
    fuse = open("/dev/fuse", O_RDWR);
    char options[100];
    sprintf(options, "fd=%d,rootmode=100600,user_id=0,group_id=0,allow_other", fuse);
    if (image == MAP_FAILED || mount("volume", arguments[1], "fuse", 0, options)) {
        err(1, "cannot mount %s", arguments[1]);
    }
    prctl(PR_SET_TIMERSLACK, 1);
    fclose(stdout);
    for (;;) {
        struct operation *next = &queue[head % QUEUE_LENGTH];
        double wait = head < tail ? next->due - now() : 1;
        struct timespec timeout = {wait, fmod(wait, 1) * 1e9};
        if (wait <= 0) {
            struct fuse_write_out written = {.size = next->size};
            next->opcode == FUSE_READ ? respond(next->id, 0, image + next->offset, next->size)
                                      : respond(next->id, 0, &written, sizeof written);
            head++;
        } else if (ppoll(&(struct pollfd){fuse, POLLIN, 0}, 1, &timeout, NULL) > 0) {
            if (read(fuse, request, sizeof request) < 0) {
                return errno != ENODEV;
            }
            handle((void *)request);
        }
    }
}
