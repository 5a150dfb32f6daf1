// For LD_PRELOAD: shifts a process's wall clock by the seconds in the file $WALL_CLOCK_OFFSET,
// a 64-bit integer that may change at any time.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

static int (*original)(clockid_t, struct timespec *);
static const volatile int64_t *offset;

__attribute__((constructor)) static void load(void) {
    original = dlsym(RTLD_NEXT, "clock_gettime");
    offset = mmap(nullptr, sizeof *offset, PROT_READ, MAP_SHARED, open(getenv("WALL_CLOCK_OFFSET"), O_RDONLY), 0);
    if (offset == MAP_FAILED) {
        abort();
    }
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = original(clock, time);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        time->tv_sec += *offset;
    }
    return result;
}
