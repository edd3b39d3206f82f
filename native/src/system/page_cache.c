/* See page_cache.h. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "system/page_cache.h"

enum {
    OPEN_FLAGS = O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK,
    CACHED_LOOKUP = 0x20, /* RESOLVE_CACHED, which headers before Linux 5.12 lack */
    STEP_BYTES = 128 * 1024 /* the kernel may read ahead only the beginning of a longer range */
};

/* An older kernel waits for the disk in any case. */
int page_cache_open(const char *path, int may_wait)
{
#ifdef SYS_openat2
    if (!may_wait) {
        uint64_t how[] = {OPEN_FLAGS, 0, CACHED_LOOKUP};
        int descriptor = (int)syscall(SYS_openat2, AT_FDCWD, path, how, sizeof how);
        if (descriptor >= 0 || (errno != ENOSYS && errno != EINVAL && errno != EPERM))
            return descriptor;
    }
#endif
    return open(path, OPEN_FLAGS);
}

int page_cache_read(int descriptor, uint8_t *data, size_t size, uint64_t offset, int may_wait)
{
    for (size_t done = 0; done < size;) {
        struct iovec rest = {data + done, size - done};
        ssize_t count = preadv2(descriptor, &rest, 1, (off_t)(offset + done), may_wait ? 0 : RWF_NOWAIT);
        if (count <= 0)
            return count ? errno : ENODATA;
        done += (size_t)count;
    }
    return 0;
}

void page_cache_request(int descriptor, uint64_t offset, uint64_t size)
{
    for (uint64_t at = 0; at < size; at += STEP_BYTES)
        posix_fadvise(descriptor, (off_t)(offset + at), size - at < STEP_BYTES ? size - at : STEP_BYTES,
                      POSIX_FADV_WILLNEED);
}

int page_cache_fill(int descriptor, uint64_t offset, uint64_t size)
{
    /* Otherwise later reads would start the kernel's read-ahead, which can take milliseconds. */
    posix_fadvise(descriptor, 0, 0, POSIX_FADV_RANDOM);
    page_cache_request(descriptor, offset, size);
    uint8_t discarded[32 * 1024];
    int error = 0;
    for (uint64_t at = 0; !error && at < size; at += sizeof discarded)
        error = page_cache_read(descriptor, discarded, size - at < sizeof discarded ? size - at : sizeof discarded,
                                offset + at, 1);
    return !error || error == ENODATA;
}

long page_cache_input(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) ? 0 : usage.ru_majflt + usage.ru_inblock;
}
