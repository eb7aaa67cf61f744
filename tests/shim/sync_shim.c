/* A preload shim over everything by which a process asks for durability.
 *
 * Disks differ by a factor of 30 in how long a sync takes, and a healthy disk never fails one. This
 * shim makes both reproducible without touching the program under test:
 *
 *   SHIM_DELAY_US=3000      each sync takes this much longer
 *   SHIM_FAIL_AT=N          the N-th sync and every later one fails (as a failed disk stays failed)
 *   SHIM_FAIL_WRITE_AT=N    the N-th write to a regular file and every later one fails (a log on
 *                           the standard streams is not counted, file or not)
 *   SHIM_FAIL_TIMES=M       only M calls fail, then all is well again (as a disk that was full)
 *   SHIM_FAIL_SUFFIX=-wal   only files whose path ends so are counted and fail
 *   SHIM_ERRNO=28           the error of a failed call (default: EIO)
 *   SHIM_COUNTS=FILE        counts are kept here: two native 64-bit integers, syncs then writes
 *   SHIM_UNSYNCED=1         what each pwrite replaces is kept in PATH.unsynced until the file's next
 *                           sync, so that a test can undo it after a SIGKILL, as a power loss would.
 *                           A record: offset, former file size and length (native 64 bits), then bytes
 *   SHIM_STALL_FILE=FILE    while this file exists, syncs do not return
 *   SHIM_HANG_FILE=FILE     while this file exists, neither syncs nor writes to regular files return
 *   SHIM_FULL_FILE=FILE     while this file exists, writes fail with ENOSPC
 *   SHIM_PORT_8080=9090     connections to the first port go to the second, where a proxy can cut them
 *   SHIM_CLOCK_S=-3600      the wall clock is ahead by so many seconds
 *   SHIM_CLOCK_FILE=FILE    it is so only while this file exists, so that it can jump
 *
 * The counts live in a shared mapping, so that they outlive a SIGKILL and so that all processes
 * with the same file count together: remove the file to begin again. Without SHIM_COUNTS each
 * process counts for itself.
 *
 * fsync, fdatasync, msync(MS_SYNC) and a sync_file_range that waits are syncs. A sync_file_range
 * that only starts the writing is a hint, and passes untouched: PostgreSQL gives many.
 *
 * Left out: O_SYNC and O_DSYNC descriptors, io_uring and raw system calls. Neither SQLite nor
 * PostgreSQL (with its default wal_sync_method on Linux) nor Rust's std uses them.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static struct {
    long delay_us;
    uint64_t fail_sync_at, fail_write_at; /* 0: never */
    uint64_t fail_times;                  /* 0: for ever */
    const char *suffix;                   /* nullptr: every file */
    int error;
    bool keeps_unsynced;
    const char *stall_file, *hang_file, *full_file;
    uint64_t *counts; /* [0] syncs, [1] writes */
} shim;

static uint64_t own_counts[2];

static int (*real_connect)(int, const struct sockaddr *, socklen_t);
static typeof(fsync) *real_fsync;
static typeof(fdatasync) *real_fdatasync;
static typeof(msync) *real_msync;
static typeof(sync_file_range) *real_sync_file_range;
static typeof(write) *real_write;
static typeof(writev) *real_writev;
static typeof(pwrite) *real_pwrite;
static typeof(pwrite64) *real_pwrite64;

static long number(const char *name, long otherwise) {
    const char *text = getenv(name);
    return text && *text ? strtol(text, nullptr, 10) : otherwise;
}

/* Maps the shared counts; a shim that cannot count must not pretend to. */
static uint64_t *open_counts(const char *path) {
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
    void *map = MAP_FAILED;
    if (fd >= 0 && ftruncate(fd, sizeof own_counts) == 0)
        map = mmap(nullptr, sizeof own_counts, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED) {
        fprintf(stderr, "sync_shim: %s: %s\n", path, strerror(errno));
        _exit(125);
    }
    close(fd);
    return map;
}

[[gnu::constructor]] static void start() {
    if (real_write) return;
    real_connect = dlsym(RTLD_NEXT, "connect");
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    real_msync = dlsym(RTLD_NEXT, "msync");
    real_sync_file_range = dlsym(RTLD_NEXT, "sync_file_range");
    real_write = dlsym(RTLD_NEXT, "write");
    real_writev = dlsym(RTLD_NEXT, "writev");
    real_pwrite = dlsym(RTLD_NEXT, "pwrite");
    real_pwrite64 = dlsym(RTLD_NEXT, "pwrite64");
    const char *counts = getenv("SHIM_COUNTS");
    shim.delay_us = number("SHIM_DELAY_US", 0);
    shim.fail_sync_at = (uint64_t)number("SHIM_FAIL_AT", 0);
    shim.fail_write_at = (uint64_t)number("SHIM_FAIL_WRITE_AT", 0);
    shim.fail_times = (uint64_t)number("SHIM_FAIL_TIMES", 0);
    shim.suffix = getenv("SHIM_FAIL_SUFFIX");
    shim.keeps_unsynced = number("SHIM_UNSYNCED", 0) != 0;
    shim.stall_file = getenv("SHIM_STALL_FILE");
    shim.hang_file = getenv("SHIM_HANG_FILE");
    shim.full_file = getenv("SHIM_FULL_FILE");
    shim.error = (int)number("SHIM_ERRNO", EIO);
    shim.counts = counts && *counts ? open_counts(counts) : own_counts;
}

/* A library that is loaded before this one may write from its own constructor. */
static void started() {
    if (!real_write) start();
}

/* Whether this descriptor's path ends as SHIM_FAIL_SUFFIX says. A file that was unlinked shows as
 * "PATH (deleted)" and is matched by what stood before. */
static bool path_matches(int fd) {
    char link[64], path[PATH_MAX];
    static const char gone[] = " (deleted)";
    if (!shim.suffix || !*shim.suffix) return true;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path);
    if (length < 0) return false;
    size_t end = (size_t)length, tail = strlen(shim.suffix);
    if (end >= sizeof gone - 1 && !memcmp(path + end - (sizeof gone - 1), gone, sizeof gone - 1))
        end -= sizeof gone - 1;
    return end >= tail && !memcmp(path + end - tail, shim.suffix, tail);
}

static bool is_regular(int fd) {
    struct stat st;
    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
}

/* Counts one call; whether it is to fail. */
static bool counted_to_failure(int which, uint64_t fail_at) {
    uint64_t nth = __atomic_add_fetch(&shim.counts[which], 1, __ATOMIC_SEQ_CST);
    if (!fail_at || nth < fail_at) return false;
    if (shim.fail_times && nth >= fail_at + shim.fail_times) return false;
    errno = shim.error;
    return true;
}

static bool exists(const char *path) {
    int saved = errno;
    bool found = path && access(path, F_OK) == 0;
    errno = saved;
    return found;
}

static bool sync_fails(bool counts) {
    started();
    while (exists(shim.stall_file) || exists(shim.hang_file)) usleep(10000);
    struct timespec left = {shim.delay_us / 1000000, shim.delay_us % 1000000 * 1000};
    if (shim.delay_us)
        while (nanosleep(&left, &left) == -1 && errno == EINTR) {}
    return counts && counted_to_failure(0, shim.fail_sync_at);
}

/* With nothing to fail and nothing to count, a write costs nothing: the figures of a run that only
 * delays syncs stay honest. */
static bool write_fails(int fd) {
    started();
    while (fd > 2 && exists(shim.hang_file) && is_regular(fd)) usleep(10000);
    if (shim.full_file && fd > 2 && is_regular(fd) && path_matches(fd) && access(shim.full_file, F_OK) == 0) {
        errno = ENOSPC;
        return true;
    }
    if (!shim.fail_write_at && shim.counts == own_counts) return false;
    int saved = errno;
    bool counts = fd > 2 && is_regular(fd) && path_matches(fd);
    errno = saved;
    return counts && counted_to_failure(1, shim.fail_write_at);
}

/* Writes the name of the descriptor's record of unsynced writes; whether it has one. */
static bool unsynced_path(int fd, char path[PATH_MAX]) {
    char link[64];
    struct stat st;
    if (!shim.keeps_unsynced || fstat(fd, &st) || !S_ISREG(st.st_mode) || !st.st_nlink) return false;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, PATH_MAX - sizeof ".unsynced");
    if (length > 0) strcpy(path + length, ".unsynced");
    return length > 0;
}

static void keep_unsynced(int fd, size_t length, off64_t offset) {
    char path[PATH_MAX];
    struct stat st;
    if (!unsynced_path(fd, path) || fstat(fd, &st)) return;
    uint64_t *record = malloc(3 * sizeof *record + length);
    int kept = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    ssize_t old = record ? pread64(fd, record + 3, length, offset) : -1;
    if (kept < 0 || old < 0) _exit(125);
    record[0] = (uint64_t)offset, record[1] = (uint64_t)st.st_size, record[2] = (uint64_t)old;
    real_write(kept, record, 3 * sizeof *record + (size_t)old);
    close(kept);
    free(record);
}

/* Passes a call's result on. If it succeeded, the file's writes count as durable. */
static int settled(int fd, int result) {
    char path[PATH_MAX];
    if (result == 0 && unsynced_path(fd, path)) unlinkat(AT_FDCWD, path, 0);
    return result;
}

int fsync(int fd) { return sync_fails(path_matches(fd)) ? -1 : settled(fd, real_fsync(fd)); }

int fdatasync(int fd) { return sync_fails(path_matches(fd)) ? -1 : settled(fd, real_fdatasync(fd)); }

int unlink(const char *path) {
    char kept[PATH_MAX];
    if (shim.keeps_unsynced && snprintf(kept, sizeof kept, "%s.unsynced", path) < PATH_MAX)
        unlinkat(AT_FDCWD, kept, 0);
    return unlinkat(AT_FDCWD, path, 0);
}

int connect(int fd, const struct sockaddr *address, socklen_t length) {
    started();
    if (address->sa_family != AF_INET) return real_connect(fd, address, length);
    char name[32];
    struct sockaddr_in to = *(const struct sockaddr_in *)address;
    snprintf(name, sizeof name, "SHIM_PORT_%d", ntohs(to.sin_port));
    to.sin_port = htons((uint16_t)number(name, ntohs(to.sin_port)));
    return real_connect(fd, (const struct sockaddr *)&to, sizeof to);
}

int msync(void *start_of, size_t length, int flags) {
    if (!(flags & MS_SYNC)) return real_msync(start_of, length, flags);
    return sync_fails(!shim.suffix) ? -1 : real_msync(start_of, length, flags);
}

int sync_file_range(int fd, off64_t offset, off64_t length, unsigned flags) {
    unsigned waits = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WAIT_AFTER;
    if ((flags & waits) && sync_fails(path_matches(fd))) return -1;
    return real_sync_file_range(fd, offset, length, flags);
}

ssize_t write(int fd, const void *bytes, size_t length) {
    return write_fails(fd) ? -1 : real_write(fd, bytes, length);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    return write_fails(fd) ? -1 : real_writev(fd, parts, count);
}

ssize_t pwrite(int fd, const void *bytes, size_t length, off_t offset) {
    keep_unsynced(fd, length, offset);
    return write_fails(fd) ? -1 : real_pwrite(fd, bytes, length, offset);
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    keep_unsynced(fd, length, offset);
    return write_fails(fd) ? -1 : real_pwrite64(fd, bytes, length, offset);
}

static typeof(clock_gettime) *real_clock_gettime;
static long clock_shift;

static const char *clock_file;

[[gnu::constructor]] static void begin_clock() {
    const char *seconds = getenv("SHIM_CLOCK_S");
    clock_shift = seconds ? atol(seconds) : 0;
    clock_file = getenv("SHIM_CLOCK_FILE");
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = real_clock_gettime ? real_clock_gettime(clock, now) : (int)syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME && (!clock_file || exists(clock_file))) now->tv_sec += clock_shift;
    return failed;
}
