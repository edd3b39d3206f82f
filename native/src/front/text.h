/* Pieces of text that know their size, and a writer that never leaves its buffer. */
#ifndef ATOLL_FRONT_TEXT_H
#define ATOLL_FRONT_TEXT_H

#include <string.h>

#include "front/front.h"

#define LITERAL(string) {"" string, sizeof string - 1}
#define TEXT(string) ((struct text)LITERAL(string))
#define COUNT(array) (sizeof(array) / sizeof *(array))

static inline int text_starts(struct text text, struct text prefix)
{
    return text.size >= prefix.size && (!prefix.size || !memcmp(text.data, prefix.data, prefix.size));
}

static inline int text_equals(struct text one, struct text other)
{
    return one.size == other.size && text_starts(one, other);
}

/* Removes a prefix if the text begins with it, and returns whether it did. */
int text_skip(struct text *text, struct text prefix);

/* Removes and returns what precedes the first separator. Without one, `rest->data` becomes NULL. */
struct text text_split(struct text *rest, char separator);

/* Returns the index of a text in a list, or -1. */
int text_find(struct text text, const struct text *list, size_t count);

/* Compares with a text in lower case, ignoring the case of ASCII letters. */
int text_equals_folded(struct text text, struct text lower);

/* Whether all bytes are visible ASCII characters or spaces. */
int text_is_printable(struct text text);

/* Returns the value of 1 to 18 decimal digits, or -1. */
int64_t text_number(struct text text);

/* Converts pairs of hexadecimal digits to `size` bytes. Returns 0 unless the text is exactly that. */
int text_unhex(struct text text, uint8_t *bytes, size_t size);

/* Once something does not fit, `has_overflowed` stays set and the content must not be used. */
struct writer {
    char *data;
    size_t size, capacity;
    int has_overflowed;
};

/* Inline, because most texts are short and of a constant size. */
static inline void write_text(struct writer *writer, struct text text)
{
    if (text.size > writer->capacity - writer->size) {
        writer->has_overflowed = 1;
    } else if (text.size) {
        memcpy(writer->data + writer->size, text.data, text.size);
        writer->size += text.size;
    }
}

#define WRITE(writer, string) write_text(writer, TEXT(string))

/* Writes at least `digits` decimal digits, which must be at most 20. */
void write_number(struct writer *writer, uint64_t number, int digits);
void write_in_hex(struct writer *writer, const uint8_t *bytes, size_t size, int is_upper_case);

static inline struct text written(const struct writer *writer)
{
    return (struct text){writer->data, writer->size};
}

#endif
