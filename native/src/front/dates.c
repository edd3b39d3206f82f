/*
 * See dates.h. A parser only picks out the numbers. It then formats the result and compares that with
 * its input, which checks the punctuation, the ranges, the length of the month and the weekday at once.
 */
#define _GNU_SOURCE
#include <time.h>

#include "front/dates.h"

#define YEAR_10000_S 253402300800
enum { HTTP_DATE_BYTES = 29, SIGNING_DATE_BYTES = 16 };

static const char DAYS[] = "SunMonTueWedThuFriSat", MONTHS[] = "JanFebMarAprMayJunJulAugSepOctNovDec";

/* Knows a few of the conversions of strftime, whose own depend on the locale. */
static void write_date(struct writer *writer, int64_t second, const char *format)
{
    struct tm date;
    if (second < 0 || second >= YEAR_10000_S || !gmtime_r(&(time_t){second}, &date)) {
        writer->has_overflowed = 1;
        return;
    }
    for (; *format; format++) {
        switch (*format == '%' ? *++format : 0) {
        case 'a': write_text(writer, (struct text){DAYS + 3 * date.tm_wday, 3}); break;
        case 'b': write_text(writer, (struct text){MONTHS + 3 * date.tm_mon, 3}); break;
        case 'Y': write_number(writer, (uint64_t)date.tm_year + 1900, 4); break;
        case 'm': write_number(writer, (uint64_t)date.tm_mon + 1, 2); break;
        case 'd': write_number(writer, (uint64_t)date.tm_mday, 2); break;
        case 'H': write_number(writer, (uint64_t)date.tm_hour, 2); break;
        case 'M': write_number(writer, (uint64_t)date.tm_min, 2); break;
        case 'S': write_number(writer, (uint64_t)date.tm_sec, 2); break;
        default: write_text(writer, (struct text){format, 1});
        }
    }
}

static const char HTTP_FORMAT[] = "%a, %d %b %Y %H:%M:%S GMT";

void write_http_date(struct writer *writer, int64_t second)
{
    write_date(writer, second, HTTP_FORMAT);
}

void write_iso_date(struct writer *writer, int64_t second)
{
    write_date(writer, second, "%Y-%m-%dT%H:%M:%S");
}

static int number_at(struct text text, size_t at, size_t digits)
{
    return (int)text_number((struct text){text.data + at, digits});
}

static int64_t confirm(struct text text, struct tm date, const char *format)
{
    char buffer[HTTP_DATE_BYTES];
    struct writer writer = {buffer, 0, sizeof buffer, 0};
    int64_t second = timegm(&date);
    write_date(&writer, second, format);
    return !writer.has_overflowed && text_equals(written(&writer), text) ? second : -1;
}

int64_t parse_http_date(struct text text)
{
    if (text.size != HTTP_DATE_BYTES)
        return -1;
    struct tm date = {.tm_mday = number_at(text, 5, 2), .tm_year = number_at(text, 12, 4) - 1900,
                      .tm_hour = number_at(text, 17, 2), .tm_min = number_at(text, 20, 2),
                      .tm_sec = number_at(text, 23, 2)};
    while (date.tm_mon < 11 && memcmp(text.data + 8, MONTHS + 3 * date.tm_mon, 3))
        date.tm_mon++;
    return confirm(text, date, HTTP_FORMAT);
}

int64_t parse_signing_date(struct text text)
{
    if (text.size != SIGNING_DATE_BYTES)
        return -1;
    struct tm date = {.tm_year = number_at(text, 0, 4) - 1900, .tm_mon = number_at(text, 4, 2) - 1,
                      .tm_mday = number_at(text, 6, 2), .tm_hour = number_at(text, 9, 2),
                      .tm_min = number_at(text, 11, 2), .tm_sec = number_at(text, 13, 2)};
    return confirm(text, date, "%Y%m%dT%H%M%SZ");
}
