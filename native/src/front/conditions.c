/* See conditions.h. */
#include "front/conditions.h"
#include "front/dates.h"

enum answer { UNKNOWN = -1, NO, YES };

/* Understands "*" and a single strong tag, with or without quotes. */
static enum answer matches(struct text tag, struct text etag)
{
    if (text_equals(tag, TEXT("*")))
        return YES;
    if (tag.size >= 2 && tag.data[0] == '"' && tag.data[tag.size - 1] == '"')
        tag = (struct text){tag.data + 1, tag.size - 2};
    for (size_t i = 0; i < tag.size; i++) {
        char c = tag.data[i];
        if (!((c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || c == '-'))
            return UNKNOWN;
    }
    return text_equals(tag, etag) ? YES : NO;
}

/* Whether the client's copy is current, by its tag or, if it sent none, by its date. */
static enum answer is_current(struct text tag, struct text date, struct text etag, int64_t modified_s)
{
    if (tag.data)
        return matches(tag, etag);
    int64_t second = parse_http_date(date);
    return second < 0 ? UNKNOWN : modified_s <= second ? YES : NO;
}

static int select_range(struct text last, uint64_t size, struct selection *selection)
{
    if (!text_skip(&last, TEXT("bytes=")))
        return FRONT_CONDITION;
    struct text first = text_split(&last, '-');
    int64_t from = text_number(first), to = text_number(last);
    if (!last.data || (first.size && from < 0) || (last.size && to < 0) || (!first.size && !last.size))
        return FRONT_CONDITION;
    *selection = (struct selection){206, 0, size};
    if (first.size) {
        selection->start = (uint64_t)from;
        if (last.size && (uint64_t)to < size)
            selection->stop = (uint64_t)to + 1;
    } else if ((uint64_t)to < size) {
        selection->start = size - (uint64_t)to;
    }
    return selection->start < selection->stop ? 0 : FRONT_CONDITION;
}

int select_bytes(const struct request *request, struct text etag, int64_t modified_s, uint64_t size,
                 struct selection *selection)
{
    const struct text *headers = request->headers;
    struct text tag = headers[HEADER_IF_MATCH], date = headers[HEADER_IF_UNMODIFIED_SINCE];
    if ((tag.data || date.data) && is_current(tag, date, etag, modified_s) != YES)
        return FRONT_CONDITION;
    tag = headers[HEADER_IF_NONE_MATCH], date = headers[HEADER_IF_MODIFIED_SINCE];
    enum answer is_known = tag.data || date.data ? is_current(tag, date, etag, modified_s) : NO;
    if (is_known == UNKNOWN)
        return FRONT_CONDITION;
    *selection = is_known ? (struct selection){304, 0, 0} : (struct selection){200, 0, size};
    return !is_known && headers[HEADER_RANGE].data ? select_range(headers[HEADER_RANGE], size, selection) : 0;
}
