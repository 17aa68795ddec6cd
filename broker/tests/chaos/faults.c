// An LD_PRELOAD library that gives `synod serve --data-dir DIR` a faulty disk and a wrong wall
// clock. faults.rs controls it through the file DIR.faults. It needs no privileges.
//
// The broker makes some system calls without libc, so a seccomp filter turns the file calls into
// SIGSYS. The handler delays, fails or repeats the call on the same thread. Page faults on mapped
// files and the timestamps of files are not affected.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#if defined(__x86_64__)
#define ARGUMENTS(m) \
    {m.gregs[REG_RDI], m.gregs[REG_RSI], m.gregs[REG_RDX], m.gregs[REG_R10], m.gregs[REG_R8]}
#define RESULT(m) m.gregs[REG_RAX]
#elif defined(__aarch64__)
#define ARGUMENTS(m) {m.regs[0], m.regs[1], m.regs[2], m.regs[3], m.regs[4]}
#define RESULT(m) m.regs[0]
#endif

// The filter passes a call with this sixth argument. No trapped call has more than five.
#define PASS 0x5ca1ab1eL

enum disk { HEALTHY, HUNG, HUNG_SYNCS, SLOW, FULL, FAILING };

static volatile struct {
    int64_t disk, sync_delay_us, clock_offset_s;
} *control;

static const struct call {
    int number;
    enum { DESCRIPTOR, PATH, PATH_AT } file;
    enum { OTHER, WRITE, SYNC, MKDIR, SPACE } kind;
} calls[] = {
    {SYS_write, DESCRIPTOR, WRITE},     {SYS_pwrite64, DESCRIPTOR, WRITE},
    {SYS_pwritev, DESCRIPTOR, WRITE},   {SYS_fallocate, DESCRIPTOR, WRITE},
    {SYS_fsync, DESCRIPTOR, SYNC},      {SYS_fdatasync, DESCRIPTOR, SYNC},
    {SYS_syncfs, DESCRIPTOR, SYNC},     {SYS_sync_file_range, DESCRIPTOR, OTHER},
    {SYS_read, DESCRIPTOR, OTHER},      {SYS_pread64, DESCRIPTOR, OTHER},
    {SYS_ftruncate, DESCRIPTOR, OTHER}, {SYS_getdents64, DESCRIPTOR, OTHER},
    {SYS_statfs, PATH, SPACE},          {SYS_fstatfs, DESCRIPTOR, SPACE},
    {SYS_openat, PATH_AT, OTHER},       {SYS_mkdirat, PATH_AT, MKDIR},
    {SYS_unlinkat, PATH_AT, OTHER},     {SYS_renameat, PATH_AT, OTHER},
#ifdef SYS_open
    {SYS_open, PATH, OTHER},            {SYS_mkdir, PATH, MKDIR},
    {SYS_unlink, PATH, OTHER},          {SYS_rename, PATH, OTHER},
#endif
};
#define CALL_COUNT (sizeof calls / sizeof *calls)

static const char *data_dir;

static int is_on_disk(const struct call *call, const long *args) {
    char link[32], target[PATH_MAX] = "";
    const char *path = target;
    if (call->file == PATH || (call->file == PATH_AT && (int)args[0] == AT_FDCWD)) {
        path = (const char *)args[call->file == PATH_AT];
    } else {
        snprintf(link, sizeof link, "/proc/self/fd/%d", (int)args[0]);
        if (readlink(link, target, sizeof target - 1) < 0) return 0;
    }
    size_t size = strlen(data_dir);
    return strncmp(path, data_dir, size) == 0 && (path[size] == '/' || path[size] == 0);
}

// A full disk still accepts writes to blocks that the file already has.
static int needs_space(const struct call *call, const long *args) {
    if (call->kind != WRITE) return call->kind == MKDIR;
    if (call->number == SYS_fallocate && (args[1] & FALLOC_FL_PUNCH_HOLE)) return 0;
    long end = call->number == SYS_write ? lseek(args[0], 0, SEEK_CUR) : args[3];
    if (call->number == SYS_pwritev) {
        for (int i = 0; i < (int)args[2]; i++) end += ((struct iovec *)args[1])[i].iov_len;
    } else {
        end += args[2];
    }
    struct stat file;
    return fstat(args[0], &file) == 0 && end > file.st_blocks * 512;
}

static long execute(const struct call *call, const long *args) {
    enum disk disk = HEALTHY;
    if (control->disk != HEALTHY && is_on_disk(call, args)) {
        while ((disk = control->disk) == HUNG || (disk == HUNG_SYNCS && call->kind == SYNC)) {
            usleep(20000);
        }
    }
    if (disk == FAILING && (call->kind == WRITE || call->kind == SYNC)) return -EIO;
    if (disk == FULL && needs_space(call, args)) return -ENOSPC;
    long result = syscall(call->number, args[0], args[1], args[2], args[3], args[4], PASS);
    if (result < 0) return -errno;
    if (disk == SLOW && call->kind == SYNC) usleep(control->sync_delay_us);
    if (disk == FULL && call->kind == SPACE) {
        struct statfs *space = (struct statfs *)args[1];
        space->f_bavail = space->f_bfree = 0;
    }
    return result;
}

static void on_trap(int signal, siginfo_t *info, void *data) {
    (void)signal;
    ucontext_t *context = data;
    const long args[] = ARGUMENTS(context->uc_mcontext);
    const struct call *call = calls;
    while (call->number != info->si_syscall) call++;
    int saved = errno;
    RESULT(context->uc_mcontext) = execute(call, args);
    errno = saved;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*_Atomic real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (control && clock == CLOCK_REALTIME) time->tv_sec += control->clock_offset_s;
    return result;
}

static void require(int holds, const char *action) {
    if (holds) return;
    fprintf(stderr, "fault injection cannot %s: %m\n", action);
    _exit(1);
}

static void trap_calls(void) {
    typedef struct sock_filter step;
    step steps[CALL_COUNT + 5] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[5])),
        BPF_JUMP(BPF_JMP | BPF_JEQ, PASS, CALL_COUNT + 1, 0),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        [CALL_COUNT + 3] = BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET, SECCOMP_RET_TRAP),
    };
    for (size_t i = 0; i < CALL_COUNT; i++) {
        steps[3 + i] = (step)BPF_JUMP(BPF_JMP | BPF_JEQ, calls[i].number, CALL_COUNT - i, 0);
    }
    struct sock_fprog filter = {CALL_COUNT + 5, steps};
    // The broker's handler of SIGTERM writes to a socket, and may interrupt this one.
    struct sigaction action = {.sa_sigaction = on_trap, .sa_flags = SA_SIGINFO | SA_NODEFER};
    require(sigaction(SIGSYS, &action, NULL) == 0, "handle SIGSYS");
    require(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0, "set no_new_privs");
    require(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0, "install its filter");
}

__attribute__((constructor)) static void start(int count, char **args) {
    for (int i = 1; i < count; i++) {
        if (strcmp(args[i - 1], "--data-dir") == 0) data_dir = args[i];
    }
    require(data_dir != NULL, "find --data-dir");
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s.faults", data_dir);
    int file = open(path, O_RDWR | O_CREAT, 0600);
    require(file >= 0 && ftruncate(file, sizeof *control) == 0, "create its control file");
    control = mmap(NULL, sizeof *control, PROT_READ, MAP_SHARED, file, 0);
    require(control != MAP_FAILED, "map its control file");
    close(file);
    trap_calls();
}
