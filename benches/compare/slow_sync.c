// An LD_PRELOAD library that simulates a network disk: every successful fsync and fdatasync returns
// SYNC_DELAY_US microseconds later. Concurrent calls wait concurrently.
//
// Only calls through libc are delayed. O_DSYNC, RWF_DSYNC and io_uring are not.

#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec delay;

__attribute__((constructor)) static void read_delay(void) {
    const char *text = getenv("SYNC_DELAY_US");
    long microseconds = text ? atol(text) : 0;
    delay.tv_sec = microseconds / 1000000;
    delay.tv_nsec = microseconds % 1000000 * 1000;
}

static int sync_and_wait(long number, int descriptor) {
    if (syscall(number, descriptor) != 0) {
        return -1;
    }
    struct timespec left = delay;
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {
    }
    return 0;
}

int fsync(int descriptor) { return sync_and_wait(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return sync_and_wait(SYS_fdatasync, descriptor); }
