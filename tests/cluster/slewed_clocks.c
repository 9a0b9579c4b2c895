// A library for LD_PRELOAD that makes CLOCK_BOOTTIME run faster or slower by SLEW_PPM parts per million, as a time
// daemon does while it corrects an offset. It affects only the processes that load it.
//
// Margay calls the vDSO without the C library. So this overwrites the process's own copy of the vDSO function with a
// jump, which works only on x86-64.

#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int slewed_clock_gettime(clockid_t clock, struct timespec *time) {
    long result = syscall(SYS_clock_gettime, clock, time);
    if (result != 0 || clock != CLOCK_BOOTTIME) return result;
    __int128 true_ns = (__int128)time->tv_sec * 1000000000 + time->tv_nsec;
    int64_t slewed_ns = true_ns * (1000000 + SLEW_PPM) / 1000000;
    time->tv_sec = slewed_ns / 1000000000;
    time->tv_nsec = slewed_ns % 1000000000;
    return 0;
}

__attribute__((constructor)) static void install(void) {
    void *entry = dlsym(dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD), "__vdso_clock_gettime");
    void *target = slewed_clock_gettime;
    // movabs rax, target; jmp rax
    unsigned char jump[12] = {0x48, 0xb8, [10] = 0xff, 0xe0};
    memcpy(jump + 2, &target, sizeof target);
    int memory = open("/proc/self/mem", O_RDWR);
    // A test must fail, and not pass with a true clock.
    if (!entry || pwrite(memory, jump, sizeof jump, (off_t)entry) != sizeof jump) _exit(99);
    close(memory);
}
