/* See report.h. */
#include "front/report.h"
#include "front/dates.h"

enum { WAIT_US_MIN = 1000, DAY_BYTES = sizeof "1994-11-06T" - 1 };

void count_response(struct front_grant *grant, const struct report *report)
{
    struct front_tally *tally = &grant->tallies[report->request->is_head];
    int status = report->response->selection.status, bin = 0;
    while (bin < FRONT_BOUNDS && report->response->settings->bounds_us[bin] < report->duration_us)
        bin++;
    tally->statuses[status == 200 ? 0 : status == 206 ? 1 : 2]++;
    tally->bins[bin]++;
    tally->sent_bytes += report->sent_bytes;
    tally->duration_us += (uint64_t)report->duration_us;
    grant->requests++;
    grant->sent_bytes += report->sent_bytes;
}

static int is_secret(struct text name)
{
    int parameter = text_find(name, PARAMETER_NAMES, PARAMETER_COUNT);
    return parameter == PARAMETER_SIGNATURE || parameter == PARAMETER_CREDENTIAL || parameter == PARAMETER_TOKEN;
}

static void write_target(struct writer *writer, const struct target *target)
{
    char buffer[FRONT_HEAD_BYTES_MAX]; /* the asterisks add fewer bytes than the rest of a head has */
    struct writer whole = {buffer, 0, sizeof buffer, 0};
    write_text(&whole, target->raw_path);
    if (target->raw_query.size)
        WRITE(&whole, "?");
    for (struct text rest = target->raw_query; rest.size;) {
        struct text value = text_split(&rest, '&'), name = text_split(&value, '=');
        write_text(&whole, name);
        WRITE(&whole, "=");
        write_text(&whole, is_secret(name) ? TEXT("***") : value);
        if (rest.data)
            WRITE(&whole, "&");
    }
    int is_long = whole.size > LOG_TARGET_BYTES_MAX;
    write_text(writer, (struct text){buffer, is_long ? LOG_TARGET_BYTES_MAX : whole.size});
    if (is_long)
        WRITE(writer, "\\u2026");
}

static void write_time(struct writer *writer, int64_t wall_us, int has_day)
{
    char buffer[32];
    struct writer time = {buffer, 0, sizeof buffer, 0};
    write_iso_date(&time, wall_us / 1000000);
    size_t start = has_day || time.has_overflowed ? 0 : DAY_BYTES;
    write_text(writer, (struct text){buffer + start, time.size - start});
    WRITE(writer, ".");
    write_number(writer, (uint64_t)wall_us / 1000 % 1000, 3);
    WRITE(writer, "Z");
}

static void write_duration_ms(struct writer *writer, const struct report *report)
{
    write_number(writer, (uint64_t)report->duration_us / 1000, 1);
    WRITE(writer, ".");
    write_number(writer, (uint64_t)report->duration_us % 1000, 3);
}

static void write_waits(struct writer *writer, const struct report *report, struct text label)
{
    if (report->duration_us < report->response->settings->slow_us)
        return;
    write_text(writer, label);
    WRITE(writer, "{");
    if (report->client_wait_us >= WAIT_US_MIN) {
        WRITE(writer, "\"client\":");
        write_number(writer, ((uint64_t)report->client_wait_us + 500) / 1000, 1);
    }
    WRITE(writer, "}");
}

static void write_json(struct writer *writer, const struct report *report)
{
    WRITE(writer, "{\"time\":\"");
    write_time(writer, report->wall_us, 1);
    WRITE(writer, "\",\"level\":\"info\",\"event\":\"request\",\"process\":");
    write_text(writer, report->response->settings->process);
    WRITE(writer, ",\"request_id\":\"");
    write_request_id(writer, report->response);
    WRITE(writer, "\",\"client\":");
    write_text(writer, report->address);
    WRITE(writer, ",\"user\":");
    write_text(writer, report->response->grant->user);
    write_text(writer, report->request->is_head ? TEXT(",\"method\":\"HEAD\"") : TEXT(",\"method\":\"GET\""));
    WRITE(writer, ",\"target\":\"");
    write_target(writer, &report->request->target);
    WRITE(writer, "\",\"status\":");
    write_number(writer, (uint64_t)report->response->selection.status, 1);
    WRITE(writer, ",\"received_bytes\":0,\"sent_bytes\":");
    write_number(writer, report->sent_bytes, 1);
    WRITE(writer, ",\"duration_ms\":");
    write_duration_ms(writer, report);
    write_waits(writer, report, TEXT(",\"waited_ms\":"));
    WRITE(writer, "}\n");
}

static void write_plain(struct writer *writer, const struct report *report)
{
    struct text address = report->address;
    text_skip(&address, TEXT("\""));
    write_time(writer, report->wall_us, 0);
    WRITE(writer, " ");
    write_text(writer, text_split(&address, '"'));
    write_text(writer, report->request->is_head ? TEXT(" HEAD ") : TEXT(" GET "));
    write_target(writer, &report->request->target);
    WRITE(writer, " ");
    write_number(writer, (uint64_t)report->response->selection.status, 1);
    WRITE(writer, " 0>");
    write_number(writer, report->sent_bytes, 1);
    WRITE(writer, " ");
    write_duration_ms(writer, report);
    WRITE(writer, "ms ");
    write_request_id(writer, report->response);
    write_waits(writer, report, TEXT(" waited_ms="));
    WRITE(writer, "\n");
}

void write_log_line(struct writer *writer, const struct report *report)
{
    (report->response->settings->logs_json ? write_json : write_plain)(writer, report);
}
