/* Preloaded into a node: takes the processor from a shard before and after each system call of its executor. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <time.h>

/* Longer than the 100 ms after which glommio preempts its tasks by default. */
static const struct timespec PAUSE = {0, 150 * 1000 * 1000};

static void lose_processor(long number) {
    int error = errno;
    fprintf(stderr, "PAUSED at system call %ld\n", number);
    nanosleep(&PAUSE, NULL);
    errno = error;
}

long syscall(long number, long a, long b, long c, long d, long e, long f) {
    /* The executor enters its rings with the size of a signal set, and the loop of a shard does not. */
    int is_executors = (number == SYS_io_uring_enter && (int)f == 8) || number == SYS_membarrier ||
                       number == SYS_io_uring_setup || number == SYS_io_uring_register;
    long (*real)(long, ...) = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
    if (is_executors) lose_processor(number);
    long result = real(number, a, b, c, d, e, f);
    if (is_executors) lose_processor(number);
    return result;
}
