/* See wire.h. */
#include <errno.h>
#include <sys/socket.h>

#include "connection/connection.h"
#include "front/wire.h"

void wire_open(struct wire *wire, int socket, struct connection *tls, struct text input)
{
    wire->socket = socket;
    wire->tls = tls;
    wire->is_readable = tls && connection_has_input(tls);
    wire->has_hung_up = 0;
    wire->moved_bytes = 0;
    wire->input_size = input.size;
    wire->head = wire->body = (struct text){0};
    memcpy(wire->input, input.data, input.size);
}

/* Converts the result of a system call to that of connection_send and connection_receive. */
static int64_t transferred(ssize_t result)
{
    return result > 0 ? result : result < 0 && errno == EAGAIN ? 0 : -1;
}

static int64_t receive_some(struct wire *wire)
{
    if (!wire->tls)
        return transferred(recv(wire->socket, wire->input, sizeof wire->input, MSG_DONTWAIT));
    /* If TLS holds only the start of a record, the first call ends without having tried the socket. */
    int had_input = connection_has_input(wire->tls);
    int64_t size = connection_receive(wire->tls, wire->input, sizeof wire->input);
    return size || !had_input ? size : connection_receive(wire->tls, wire->input, sizeof wire->input);
}

int wire_receive(struct wire *wire)
{
    if (!wire->is_readable)
        return 0;
    int64_t size = receive_some(wire);
    /* A short read has emptied the socket, so another one would waste a system call. */
    wire->is_readable = size == sizeof wire->input || wire->has_hung_up || (wire->tls && connection_has_input(wire->tls));
    if (size <= 0)
        return (int)size;
    wire->input_size = (size_t)size;
    wire->moved_bytes += (uint64_t)size;
    return 1;
}

void wire_consume(struct wire *wire, size_t size)
{
    wire->input_size -= size;
    memmove(wire->input, wire->input + size, wire->input_size);
}

static void advance(struct text *text, size_t size)
{
    if (size)
        *text = (struct text){text->data + size, text->size - size};
}

void wire_queue(struct wire *wire, size_t head_size, struct text body)
{
    /* TLS cannot gather, and a head that is sent alone would wake the client twice. */
    if (wire->tls && head_size && body.size) {
        size_t room = sizeof wire->output - head_size, size = body.size < room ? body.size : room;
        memcpy(wire->output + head_size, body.data, size);
        head_size += size;
        advance(&body, size);
    }
    wire->head = (struct text){wire->output, head_size};
    wire->body = body;
}

static int64_t send_some(struct wire *wire)
{
    if (wire->tls) {
        struct text next = wire->head.size ? wire->head : wire->body;
        return connection_send(wire->tls, next.data, next.size);
    }
    struct iovec parts[] = {{(void *)wire->head.data, wire->head.size}, {(void *)wire->body.data, wire->body.size}};
    struct msghdr message = {.msg_iov = parts, .msg_iovlen = COUNT(parts)};
    return transferred(sendmsg(wire->socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL));
}

int wire_send(struct wire *wire)
{
    while (wire->head.size || wire->body.size) {
        int64_t sent = send_some(wire);
        if (sent <= 0)
            return (int)sent;
        size_t of_head = (size_t)sent < wire->head.size ? (size_t)sent : wire->head.size;
        advance(&wire->head, of_head);
        advance(&wire->body, (size_t)sent - of_head);
        wire->moved_bytes += (uint64_t)sent;
    }
    return 1;
}
