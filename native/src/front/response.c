/* See response.h. */
#include "front/response.h"
#include "front/dates.h"
#include "front/object_headers.h"

void write_request_id(struct writer *writer, const struct response *response)
{
    uint32_t id = response->id;
    uint8_t bytes[] = {(uint8_t)(id >> 24), (uint8_t)(id >> 16), (uint8_t)(id >> 8), (uint8_t)id};
    write_text(writer, response->settings->id_prefix);
    write_in_hex(writer, bytes, sizeof bytes, 1);
}

static int wants_checksum(const struct request *request)
{
    struct text mode = request->headers[HEADER_CHECKSUM_MODE];
    return text_equals_folded(mode.data ? mode : request->target.parameters[PARAMETER_CHECKSUM_MODE],
                              TEXT("enabled"));
}

static void write_content_range(struct writer *writer, struct selection selection, uint64_t size)
{
    WRITE(writer, "Content-Range: bytes ");
    write_number(writer, selection.start, 1);
    WRITE(writer, "-");
    write_number(writer, selection.stop - 1, 1);
    WRITE(writer, "/");
    write_number(writer, size, 1);
    WRITE(writer, "\r\n");
}

/* The lines that atoll/http/response.py adds, and the end of the head. */
static void write_framing(struct writer *writer, const struct request *request, struct selection selection,
                          int64_t now_s)
{
    WRITE(writer, "date: ");
    write_http_date(writer, now_s);
    if (selection.status != 304) {
        WRITE(writer, "\r\ncontent-length: ");
        write_number(writer, selection.stop - selection.start, 1);
    }
    if (request->says_close)
        WRITE(writer, "\r\nconnection: close");
    else if (request->says_keep_alive)
        WRITE(writer, "\r\nconnection: keep-alive");
    WRITE(writer, "\r\n\r\n");
}

int write_response(struct writer *writer, struct response *response, const struct request *request,
                   const struct store_record *record, int64_t now_s)
{
    int reason = select_bytes(request, text_of(record->etag), object_modified_s(record), record->size_bytes,
                              &response->selection);
    if (reason)
        return reason;
    int status = response->selection.status;
    write_text(writer, status == 200   ? TEXT("HTTP/1.1 200 OK")
                       : status == 206 ? TEXT("HTTP/1.1 206 Partial Content")
                                       : TEXT("HTTP/1.1 304 Not Modified"));
    WRITE(writer, "\r\nx-amz-request-id: ");
    write_request_id(writer, response);
    WRITE(writer, "\r\n");
    write_text(writer, response->settings->headers);
    if (!write_object_headers(writer, record, response->grant->is_versioned, request->target.parameters) ||
        (status == 200 && wants_checksum(request) && !write_checksum_headers(writer, record)))
        return FRONT_METADATA;
    if (status == 206)
        write_content_range(writer, response->selection, record->size_bytes);
    write_text(writer, response->grant->headers);
    write_framing(writer, request, response->selection, now_s);
    return writer->has_overflowed ? FRONT_METADATA : 0;
}
