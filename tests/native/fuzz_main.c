/*
 * Drives a harness with libFuzzer's interface, for compilers that lack libFuzzer. It mutates the files
 * of a corpus. Code that is built with -fsanitize-coverage=trace-pc guides it: an input that takes a new
 * edge, or takes one more often, joins the corpus in memory. The same seed gives the same inputs.
 *
 * Usage: fuzzer CORPUS SEED RUNS. It prints its runs, edges and inputs. A failure leaves the input in
 * the file "crash"; RUNS = 0 only replays the corpus.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <sanitizer/common_interface_defs.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "fuzz.h"

#define UNTRACED __attribute__((no_sanitize_coverage))

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_BYTES_MAX = 24 * 1024, INPUTS_MAX = 8192, EDGES = 1 << 15, RUN_S_MAX = 60 };

struct input {
    uint8_t *data;
    size_t size;
};

static struct input corpus[INPUTS_MAX], current;
static size_t corpus_size;
static uint8_t counts[EDGES] __attribute__((aligned(8))), seen[EDGES];
static uintptr_t previous;

UNTRACED __attribute__((no_sanitize("address", "undefined"))) void __sanitizer_cov_trace_pc(void)
{
    /* Relative to a function, so that it does not depend on where the program is loaded. */
    uintptr_t here = (uintptr_t)__builtin_return_address(0) - (uintptr_t)LLVMFuzzerTestOneInput;
    here = here * 0x9e3779b97f4a7c15u >> 49;
    uint8_t *count = &counts[(here ^ previous) % EDGES];
    *count += *count < UINT8_MAX;
    previous = here >> 1;
}

/* Clears the counts, and returns whether one of them had a new power of two. */
UNTRACED __attribute__((no_sanitize("address", "undefined"))) static int has_new_coverage(void)
{
    int is_new = 0;
    for (size_t word = 0; word < EDGES; word += 8) {
        uint64_t any;
        __builtin_memcpy(&any, counts + word, 8);
        for (size_t edge = word; any && edge < word + 8; edge++) {
            uint8_t bit = counts[edge] ? (uint8_t)(1 << (31 - __builtin_clz(counts[edge]))) : 0;
            is_new |= bit & ~seen[edge];
            seen[edge] |= bit;
            counts[edge] = 0;
        }
    }
    return is_new;
}

UNTRACED static void save_crash(void)
{
    int file = open("crash", O_WRONLY | O_CREAT | O_TRUNC, 0644);
    if (file >= 0 && write(file, current.data, current.size) >= 0)
        close(file);
}

UNTRACED static void on_signal(int number)
{
    save_crash();
    signal(number, SIG_DFL);
    raise(number);
}

/* The harness gets a copy of the exact size, so that AddressSanitizer sees reads beyond it. */
UNTRACED static void run(const uint8_t *data, size_t size, int is_kept)
{
    current = (struct input){malloc(size ? size : 1), size};
    memcpy(current.data, data, size);
    previous = 0;
    alarm(RUN_S_MAX);
    LLVMFuzzerTestOneInput(current.data, size);
    if ((has_new_coverage() || is_kept) && corpus_size < INPUTS_MAX)
        corpus[corpus_size++] = current;
    else
        free(current.data);
    current = (struct input){0};
}

/* Replaces `removed` bytes at `at` by others, which must lie elsewhere, if the result fits. */
UNTRACED static void splice_in(struct input *input, size_t at, size_t removed, const uint8_t *added, size_t size)
{
    if (input->size - removed + size > INPUT_BYTES_MAX)
        return;
    memmove(input->data + at + size, input->data + at + removed, input->size - at - removed);
    memcpy(input->data + at, added, size);
    input->size += size - removed;
}

UNTRACED static void mutate(struct input *input)
{
    static const uint8_t SPECIAL[] = "\0\1\x7f\x80\xc0\xdb\xed\xf4\xff\r\n\t %&+,-/09:;=?\"\\";
    static uint8_t bytes[INPUT_BYTES_MAX];
    struct input other = corpus[draw(corpus_size)];
    size_t at = draw(input->size + 1), left = input->size - at, from = draw(other.size + 1);
    size_t short_size = draw(1 + draw(64)), removed = short_size < left ? short_size : left;
    size_t copied = draw(4) ? draw(1 + draw(128)) : other.size;
    copied = copied < other.size - from ? copied : other.size - from;
    bytes[0] = draw(2) ? SPECIAL[draw(sizeof SPECIAL - 1)] : (uint8_t)draw(256);
    switch (draw(8)) {
    case 0: splice_in(input, at, left > 0, bytes, 1); break;
    case 1: splice_in(input, at, 0, bytes, 1); break;
    case 2: splice_in(input, at, draw(16) ? removed : left, bytes, 0); break;
    case 3: splice_in(input, at, 0, other.data + from, copied); break;
    case 4: splice_in(input, at, removed, other.data + from, copied); break;
    case 5: /* a long run of one byte finds the limits */
        copied = draw(1 + draw(INPUT_BYTES_MAX));
        memset(bytes, left && draw(2) ? input->data[at] : bytes[0], copied);
        splice_in(input, at, 0, bytes, copied);
        break;
    case 6: /* harnesses often take their options from the first bytes */
        at = draw(input->size < 8 ? input->size + 1 : 8);
        bytes[0] = (uint8_t)draw(256);
        splice_in(input, at, at < input->size, bytes, 1);
        break;
    default:
        if (left)
            input->data[at] += draw(2) ? (uint8_t)(1 << draw(8)) : UINT8_MAX;
    }
}

UNTRACED static void read_corpus(const char *folder, uint8_t *buffer)
{
    struct dirent **entries;
    int count = scandir(folder, &entries, NULL, alphasort), directory = open(folder, O_RDONLY);
    need(count > 0, "the corpus must be a folder");
    for (int i = 0; i < count; i++) {
        int file = openat(directory, entries[i]->d_name, O_RDONLY);
        ssize_t size = read(file, buffer, INPUT_BYTES_MAX);
        close(file);
        free(entries[i]);
        if (size >= 0)
            run(buffer, (size_t)size, 1);
    }
    free(entries);
    need(corpus_size > 0, "the corpus must have a file");
}

UNTRACED int main(int count, char **arguments)
{
    static uint8_t buffer[INPUT_BYTES_MAX];
    need(count == 4, "usage: fuzzer CORPUS SEED RUNS");
    seed = run_number = strtoull(arguments[2], NULL, 10);
    uint64_t runs_max = strtoull(arguments[3], NULL, 10), runs = 0, edges = 0;
    __sanitizer_set_death_callback(save_crash);
    signal(SIGABRT, on_signal);
    signal(SIGALRM, on_signal);
    read_corpus(arguments[1], buffer);
    for (size_t given = corpus_size; runs < runs_max; runs++) {
        /* The given files get half of the runs, because they are the ones that pass the most checks. */
        struct input parent = corpus[draw(draw(2) ? given : corpus_size)], input = {buffer, parent.size};
        memcpy(buffer, parent.data, parent.size);
        for (uint64_t left = 1 + draw(1 + draw(6)); left; left--)
            mutate(&input);
        run(input.data, input.size, 0);
    }
    for (size_t edge = 0; edge < EDGES; edge++)
        edges += seen[edge] != 0;
    (void)checked;
    printf("%llu %llu %zu\n", (unsigned long long)runs, (unsigned long long)edges, corpus_size);
    return 0;
}
