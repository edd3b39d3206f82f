/* The bytes from and to a lent connection, plain or with TLS. Nothing here waits. */
#ifndef ATOLL_FRONT_WIRE_H
#define ATOLL_FRONT_WIRE_H

#include "front/text.h"

enum { WIRE_INPUT_BYTES = 2 * FRONT_HEAD_BYTES_MAX, WIRE_OUTPUT_BYTES = 32 * 1024 };

struct wire {
    int socket;
    struct connection *tls; /* NULL if it is plain */
    int is_readable;        /* there may be input that no further event will announce */
    int has_hung_up;        /* then reading goes on until it finds the end */
    uint64_t moved_bytes;   /* in both directions */
    size_t input_size;
    struct text head, body; /* what remains to be sent; `head` lies in `output` */
    char input[WIRE_INPUT_BYTES], output[WIRE_OUTPUT_BYTES];
};

/* The input must fit. */
void wire_open(struct wire *wire, int socket, struct connection *tls, struct text input);

/* Reads into the empty input. Returns 1 if there is some now, 0 if not, or -1 at the stream's end. */
int wire_receive(struct wire *wire);

/* Drops the beginning of the input. */
void wire_consume(struct wire *wire, size_t size);

/* Queues the first `head_size` bytes of the output, and a piece of a body, which must stay valid. */
void wire_queue(struct wire *wire, size_t head_size, struct text body);

/* Returns 1 once all that is queued is sent, 0 if the socket is full, or -1 if the client is gone. */
int wire_send(struct wire *wire);

#endif
