// For LD_PRELOAD, by shared_writes.py: sets a breakpoint on each atomic instruction of the broker, and
// appends the thread, the instruction and the address of each hit to the file HITS.
//
// The process must be confined to one CPU. There an instruction is atomic without its `lock` prefix,
// whose byte so can be the breakpoint. `xchg` has no prefix, and is emulated.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { LOCK = 0xF0, BREAKPOINT = 0xCC, PAGE = 4096 };

// Registers are indexes of `gregs`, or -1. Only `xchg` has an operand, of `width` bytes.
struct site {
    int64_t position, length, displacement, base, index, scale, operand, width;
};

// The script writes the sites, in ascending order, and defines HITS and PROGRAM.
#include "sites.h"
#define SITES (sizeof sites / sizeof *sites)

static char *image;
static int hits;

static int by_position(const void *position, const void *site) {
    return *(const int64_t *)position - ((const struct site *)site)->position;
}

static void exchange(void *address, greg_t *operand, int64_t width) {
    switch (width) {
    case 1: *(uint8_t *)operand = __atomic_exchange_n((uint8_t *)address, *operand, __ATOMIC_SEQ_CST); break;
    case 2: *(uint16_t *)operand = __atomic_exchange_n((uint16_t *)address, *operand, __ATOMIC_SEQ_CST); break;
    case 4: *operand = __atomic_exchange_n((uint32_t *)address, *operand, __ATOMIC_SEQ_CST); break;
    default: *operand = __atomic_exchange_n((uint64_t *)address, *operand, __ATOMIC_SEQ_CST);
    }
}

static void on_breakpoint(int, siginfo_t *, void *context) {
    greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
    int64_t position = (char *)registers[REG_RIP] - 1 - image;
    const struct site *site = bsearch(&position, sites, SITES, sizeof *sites, by_position);
    if (!site) abort();
    greg_t next = (greg_t)image + position + site->length, address = site->displacement;
    if (site->base >= 0) address += site->base == REG_RIP ? next : registers[site->base];
    if (site->index >= 0) address += registers[site->index] * site->scale;
    int64_t hit[] = {gettid(), site - sites, address};
    int error = errno;
    if (write(hits, hit, sizeof hit) != sizeof hit) abort();
    errno = error;
    if (site->operand >= 0) {
        exchange((void *)address, &registers[site->operand], site->width);
        registers[REG_RIP] = next;
    }
}

// The first object is the program.
static int find_image(struct dl_phdr_info *object, size_t, void *) {
    image = (char *)object->dlpi_addr;
    return 1;
}

__attribute__((constructor)) static void set_breakpoints(void) {
    if (strcmp(program_invocation_name, PROGRAM)) return;
    dl_iterate_phdr(find_image, nullptr);
    hits = open(HITS, O_WRONLY | O_APPEND | O_CLOEXEC);
    int64_t first = sites[0].position / PAGE * PAGE, end = sites[SITES - 1].position + sites[SITES - 1].length;
    if (hits < 0 || mprotect(image + first, end - first, PROT_READ | PROT_WRITE | PROT_EXEC)) abort();
    sigaction(SIGTRAP, &(struct sigaction){.sa_sigaction = on_breakpoint, .sa_flags = SA_SIGINFO}, nullptr);
    for (const struct site *site = sites; site < sites + SITES; site++) {
        char *code = image + site->position;
        // Another prefix may come before `lock`.
        if (site->operand < 0) *(char *)memchr(code, LOCK, site->length) = *code;
        *code = BREAKPOINT;
    }
}
