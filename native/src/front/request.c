/* See request.h. */
#include "front/request.h"

const struct text HEADER_NAMES[FRONT_HEADERS_MAX] = {
    [HEADER_HOST] = LITERAL("host"),
    [HEADER_AUTHORIZATION] = LITERAL("authorization"),
    [HEADER_DATE] = LITERAL("x-amz-date"),
    [HEADER_CONTENT_SHA256] = LITERAL("x-amz-content-sha256"),
    [HEADER_TOKEN] = LITERAL("x-amz-security-token"),
    [HEADER_CHECKSUM_MODE] = LITERAL("x-amz-checksum-mode"),
    [HEADER_RANGE] = LITERAL("range"),
    [HEADER_IF_MATCH] = LITERAL("if-match"),
    [HEADER_IF_NONE_MATCH] = LITERAL("if-none-match"),
    [HEADER_IF_MODIFIED_SINCE] = LITERAL("if-modified-since"),
    [HEADER_IF_UNMODIFIED_SINCE] = LITERAL("if-unmodified-since"),
    [HEADER_CONNECTION] = LITERAL("connection"),
    [HEADER_CONTENT_LENGTH] = LITERAL("content-length"),

    /* A header belongs here only if Python's answer to a read under a grant never depends on it. */
    [HEADER_IGNORED] = LITERAL("user-agent"), LITERAL("accept"), LITERAL("accept-encoding"),
    LITERAL("content-type"), LITERAL("date"),
    /* SDKs */
    LITERAL("amz-sdk-invocation-id"), LITERAL("amz-sdk-request"), LITERAL("amz-sdk-retry"),
    LITERAL("x-amz-user-agent"), LITERAL("x-amz-api-version"), LITERAL("x-amz-te"),
    LITERAL("x-amzn-trace-id"), LITERAL("traceparent"), LITERAL("tracestate"),
    /* Browsers */
    LITERAL("accept-language"), LITERAL("cache-control"), LITERAL("pragma"), LITERAL("referer"),
    LITERAL("cookie"), LITERAL("dnt"), LITERAL("priority"), LITERAL("upgrade-insecure-requests"),
    LITERAL("sec-fetch-dest"), LITERAL("sec-fetch-mode"), LITERAL("sec-fetch-site"),
    LITERAL("sec-fetch-user"), LITERAL("sec-ch-ua"), LITERAL("sec-ch-ua-mobile"),
    LITERAL("sec-ch-ua-platform"),
    /* Proxies */
    LITERAL("via"), LITERAL("x-real-ip"), LITERAL("x-request-id"), LITERAL("x-forwarded-for"),
    LITERAL("x-forwarded-host"), LITERAL("x-forwarded-port"), LITERAL("x-forwarded-proto"),
};

/* Removes the next line and its CRLF from `rest`. Returns 0, or the reason to decline. */
static int next_line(struct text *rest, struct text *line)
{
    *line = text_split(rest, '\n');
    if (!rest->data)
        return FRONT_INCOMPLETE;
    if (!line->size || line->data[--line->size] != '\r' || !text_is_printable(*line))
        return FRONT_SYNTAX;
    return 0;
}

static int parse_header(struct request *request, struct text value)
{
    struct text name = text_split(&value, ':');
    if (!name.size || !value.data)
        return FRONT_SYNTAX;
    while (text_skip(&value, TEXT(" ")))
        ;
    while (value.size && value.data[value.size - 1] == ' ')
        value.size--;
    for (int header = 0; header < FRONT_HEADERS_MAX; header++) {
        if (name.size == HEADER_NAMES[header].size && text_equals_folded(name, HEADER_NAMES[header])) {
            if (request->headers[header].data || (!value.size && header < HEADER_IGNORED))
                return FRONT_HEADER;
            request->headers[header] = value;
            return 0;
        }
    }
    return FRONT_HEADER;
}

static int check_framing(struct request *request)
{
    struct text connection = request->headers[HEADER_CONNECTION];
    struct text length = request->headers[HEADER_CONTENT_LENGTH];
    request->says_close = text_equals_folded(connection, TEXT("close"));
    request->says_keep_alive = text_equals_folded(connection, TEXT("keep-alive"));
    if (connection.data && !request->says_close && !request->says_keep_alive)
        return FRONT_HEADER;
    if (length.data && !text_equals(length, TEXT("0")))
        return FRONT_HEADER;
    return request->headers[HEADER_HOST].data ? 0 : FRONT_HEADER;
}

int parse_request(struct request *request, struct text input, size_t head_bytes_max)
{
    struct text rest = {input.data, input.size < head_bytes_max ? input.size : head_bytes_max}, line;
    request->is_head = text_skip(&rest, TEXT("HEAD "));
    if (!request->is_head && !text_skip(&rest, TEXT("GET ")))
        return FRONT_METHOD;
    int reason = next_line(&rest, &line);
    if (reason || (reason = parse_target(&request->target, text_split(&line, ' '))))
        return reason;
    if (!text_equals(line, TEXT("HTTP/1.1")))
        return FRONT_SYNTAX;
    memset(request->headers, 0, sizeof request->headers);
    while (!(reason = next_line(&rest, &line)) && line.size)
        if ((reason = parse_header(request, line)))
            return reason;
    if (reason)
        return reason;
    request->size = (size_t)(rest.data - input.data);
    return check_framing(request);
}
