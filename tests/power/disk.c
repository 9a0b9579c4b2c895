// A disk with a volatile cache: one FUSE file, to be put under a loop device.
//
//     disk IMAGE FILE SEED
//
// FILE shows each write at once, and IMAGE gets it at the next flush. The disk prints a line when FILE is there.
// Standard input steers it:
//
//     a byte         the power is cut: it prints how many writes were in the cache, and answers nothing
//     another byte   it answers again, so that its file system can be unmounted, but IMAGE no longer changes
//     the end        it ends
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum { SECTOR_BYTES = 512, WRITE_BYTES_MAX = 1 << 20, CACHED_MAX = 1 << 20 };
// What reaches the image. A cut draws one of those before EVERYTHING.
enum kept { NOTHING, SOME_WRITES, SOME_SECTORS, EVERYTHING };

static struct { size_t offset, size; char *bytes; } cache[CACHED_MAX];
static struct { struct fuse_in_header header; char body[WRITE_BYTES_MAX + 8192]; } request;
static int cached, fuse, flush_ms;
static bool has_power = true;
static char *image, *view;
static size_t image_bytes;

static void empty_cache(enum kept kept) {
    for (int at = 0; at < cached; free(cache[at++].bytes)) {
        if (kept == NOTHING || (kept == SOME_WRITES && rand() % 2)) continue;
        for (size_t done = 0; done < cache[at].size; done += SECTOR_BYTES)
            if (kept != SOME_SECTORS || rand() % 4)
                memcpy(image + cache[at].offset + done, cache[at].bytes + done, SECTOR_BYTES);
    }
    cached = 0;
}

static void await_byte(void) {
    if (read(STDIN_FILENO, &(char){0}, 1) != 1) exit(0);
}

static void obey_within(int ms) {
    if (poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, ms) <= 0) return;
    await_byte();
    dprintf(STDOUT_FILENO, "%d\n", cached);
    empty_cache(rand() % EVERYTHING);
    has_power = false;
    await_byte();
}

static void store(size_t offset, const void *bytes, size_t size) {
    memcpy(view + offset, bytes, size);
    if (!has_power) return;
    if (cached == CACHED_MAX) empty_cache(EVERYTHING);
    cache[cached].offset = offset;
    cache[cached].size = size;
    cache[cached++].bytes = memcpy(malloc(size), bytes, size);
}

static void reply(int error, void *body, size_t size) {
    struct fuse_out_header header = {sizeof header + size, -error, request.header.unique};
    // ENOENT: the kernel no longer waits for it.
    if (writev(fuse, (struct iovec[]){{&header, sizeof header}, {body, size}}, 2) < 0 && errno != ENOENT)
        err(1, "reply");
}
#define REPLY(type, ...) reply(0, &(struct type){__VA_ARGS__}, sizeof(struct type))

static void answer(void) {
    struct fuse_read_in *reading = (void *)request.body;
    struct fuse_write_in *writing = (void *)request.body;
    switch (request.header.opcode) {
    case FUSE_INIT:
        REPLY(fuse_init_out, .major = 7, .minor = 31, .max_write = WRITE_BYTES_MAX, .max_pages = 256,
              .flags = FUSE_BIG_WRITES | FUSE_MAX_PAGES);
        break;
    case FUSE_GETATTR:
    case FUSE_SETATTR:
        REPLY(fuse_attr_out, .attr_valid = 9999,
              .attr = {.ino = 1, .size = image_bytes, .mode = S_IFREG | 0600, .nlink = 1});
        break;
    case FUSE_OPEN:
        REPLY(fuse_open_out, .open_flags = FOPEN_DIRECT_IO);
        break;
    case FUSE_READ: {
        size_t left = reading->offset < image_bytes ? image_bytes - reading->offset : 0;
        reply(0, view + reading->offset, reading->size < left ? reading->size : left);
        break;
    }
    case FUSE_WRITE:
        store(writing->offset, writing + 1, writing->size);
        REPLY(fuse_write_out, .size = writing->size);
        break;
    case FUSE_FSYNC:
        // A flush takes time, so that cuts meet some.
        obey_within(flush_ms);
        empty_cache(EVERYTHING);
        reply(0, NULL, 0);
        break;
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        break;
    default:
        reply(ENOSYS, NULL, 0);
    }
}

// The last process of a mount namespace unmounts as it ends, and this one would wait for its own answers.
static void disconnect(void) { close(fuse); }

int main(int count, char **words) {
    if (count != 4) errx(2, "usage: disk IMAGE FILE SEED");
    srand(atoi(words[3]));
    flush_ms = (int[]){1, 3, 10}[rand() % 3];

    int file = open(words[1], O_RDWR);
    image_bytes = lseek(file, 0, SEEK_END);
    image = mmap(NULL, image_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    view = mmap(NULL, image_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE, file, 0);
    if (image == MAP_FAILED || view == MAP_FAILED) err(1, "%s", words[1]);

    if ((fuse = open("/dev/fuse", O_RDWR | O_NONBLOCK)) < 0) err(1, "/dev/fuse");
    atexit(disconnect);
    char options[80];
    snprintf(options, sizeof options, "fd=%d,rootmode=100600,user_id=0,group_id=0", fuse);
    if (mount("disk", words[2], "fuse", 0, options)) err(1, "%s", words[2]);
    dprintf(STDOUT_FILENO, "up\n");

    for (;;) {
        poll((struct pollfd[]){{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = fuse, .events = POLLIN}}, 2, -1);
        obey_within(0);
        if (read(fuse, &request, sizeof request) > 0) answer();
        else if (errno == ENODEV) return 0;
    }
}
