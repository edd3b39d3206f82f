/* See text.h. Nothing here depends on the locale. */
#include "front/text.h"

int text_skip(struct text *text, struct text prefix)
{
    if (!text_starts(*text, prefix))
        return 0;
    if (prefix.size)
        *text = (struct text){text->data + prefix.size, text->size - prefix.size};
    return 1;
}

struct text text_split(struct text *rest, char separator)
{
    struct text first = *rest;
    const char *at = first.size ? memchr(first.data, separator, first.size) : NULL;
    *rest = (struct text){0};
    if (at) {
        *rest = (struct text){at + 1, first.size - (size_t)(at + 1 - first.data)};
        first.size = (size_t)(at - first.data);
    }
    return first;
}

int text_find(struct text text, const struct text *list, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (text_equals(text, list[i]))
            return (int)i;
    return -1;
}

static char lower_case(char c)
{
    return c >= 'A' && c <= 'Z' ? (char)(c + 'a' - 'A') : c;
}

int text_equals_folded(struct text text, struct text lower)
{
    if (text.size != lower.size)
        return 0;
    for (size_t i = 0; i < text.size; i++)
        if (lower_case(text.data[i]) != lower.data[i])
            return 0;
    return 1;
}

int text_is_printable(struct text text)
{
    int is_printable = 1;
    for (size_t i = 0; i < text.size; i++)
        is_printable &= (uint8_t)(text.data[i] - ' ') <= '~' - ' ';
    return is_printable;
}

int64_t text_number(struct text text)
{
    if (text.size < 1 || text.size > 18)
        return -1;
    int64_t number = 0;
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return -1;
        number = number * 10 + (text.data[i] - '0');
    }
    return number;
}

static int hex_digit(char c)
{
    c = lower_case(c);
    return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

int text_unhex(struct text text, uint8_t *bytes, size_t size)
{
    if (text.size != 2 * size)
        return 0;
    for (size_t i = 0; i < size; i++) {
        int high = hex_digit(text.data[2 * i]), low = hex_digit(text.data[2 * i + 1]);
        if (high < 0 || low < 0)
            return 0;
        bytes[i] = (uint8_t)(high << 4 | low);
    }
    return 1;
}

void write_number(struct writer *writer, uint64_t number, int digits)
{
    char buffer[20];
    size_t at = sizeof buffer;
    do
        buffer[--at] = (char)('0' + number % 10);
    while (((number /= 10) || sizeof buffer - at < (size_t)digits) && at);
    write_text(writer, (struct text){buffer + at, sizeof buffer - at});
}

void write_in_hex(struct writer *writer, const uint8_t *bytes, size_t size, int is_upper_case)
{
    const char *digits = is_upper_case ? "0123456789ABCDEF" : "0123456789abcdef";
    for (size_t i = 0; i < size; i++)
        write_text(writer, (struct text){(char[]){digits[bytes[i] >> 4], digits[bytes[i] & 15]}, 2});
}
