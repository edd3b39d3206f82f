/*
 * Sends prepared HTTP requests to a port of the loopback, one at a time on each connection.
 *
 *     replay PORT CONNECTIONS SECONDS HEADS BODY
 *
 * HEADS is a file of request heads, each ended by a zero byte; the file BODY follows each of them.
 * It stops after SECONDS or the last head, and prints how many were answered, and in what time.
 * wrk would not do: it cannot send HEAD, and it reads large bodies more slowly than servers send.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { PATIENCE_MS = 120000, EVENTS_MAX = 64, HEAD_BYTES_MAX = 8192 };

struct client {
    int socket, is_head;
    struct iovec unsent[2];
    char response[HEAD_BYTES_MAX];
    long received, unread; /* bytes of the head so far; of the body to come, -1 before it */
};

static struct iovec heads, body;
static long begun, answered;
static double end_s;

static double clock_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec * 1e-9;
}

static struct iovec mapped(const char *path)
{
    int file = open(path, O_RDONLY);
    if (file < 0)
        err(1, "%s", path);
    size_t size = lseek(file, 0, SEEK_END);
    void *bytes = size ? mmap(0, size, PROT_READ, MAP_SHARED | MAP_POPULATE, file, 0) : "";
    return (struct iovec){bytes, size};
}

/* Takes up to `count` bytes off the front; returns how many more there are to take. */
static size_t advance(struct iovec *bytes, size_t count)
{
    size_t taken = count < bytes->iov_len ? count : bytes->iov_len;
    *bytes = (struct iovec){(char *)bytes->iov_base + taken, bytes->iov_len - taken};
    return count - taken;
}

static void send_more(struct client *client)
{
    while (client->unsent[0].iov_len || client->unsent[1].iov_len) {
        ssize_t sent = writev(client->socket, client->unsent, 2);
        if (sent < 0 && errno == EAGAIN)
            return;
        if (sent < 0)
            err(1, "send");
        advance(&client->unsent[1], advance(&client->unsent[0], sent));
    }
}

static void begin(struct client *client)
{
    if (!heads.iov_len || clock_s() > end_s)
        return;
    client->is_head = !strncmp(heads.iov_base, "HEAD", 4);
    client->unsent[0] = (struct iovec){heads.iov_base, strlen(heads.iov_base)};
    client->unsent[1] = body;
    client->received = 0;
    client->unread = -1;
    advance(&heads, client->unsent[0].iov_len + 1);
    begun++;
    send_more(client);
}

static void read_head(struct client *client)
{
    char *text = client->response;
    text[client->received] = 0;
    char *end = strstr(text, "\r\n\r\n");
    if (!end)
        return;
    if (strncmp(text, "HTTP/1.1 2", 10))
        errx(1, "refused: %.900s", text);
    *end = 0;
    if (strcasestr(text, "\ntransfer-encoding:"))
        errx(1, "a response has no length: %s", text);
    char *length = client->is_head ? NULL : strcasestr(text, "\ncontent-length:");
    long early = text + client->received - (end + 4);
    client->unread = length ? atol(strchr(length, ':') + 1) - early : 0;
}

static void receive_more(struct client *client)
{
    while (client->unread) {
        int is_body = client->unread > 0;
        /* MSG_TRUNC drops the bytes in the kernel, which leaves the cores to the server. */
        ssize_t count = is_body ? recv(client->socket, NULL, client->unread, MSG_TRUNC)
                                : recv(client->socket, client->response + client->received,
                                       HEAD_BYTES_MAX - 1 - client->received, 0);
        if (count < 0 && errno == EAGAIN) {
            /* Otherwise Garage's body would wait 40 ms for the acknowledgement of its head. */
            if (is_body)
                setsockopt(client->socket, IPPROTO_TCP, TCP_QUICKACK, &(int){1}, sizeof(int));
            return;
        }
        if (count <= 0)
            errx(1, "a connection ended within a response");
        if (is_body) {
            client->unread -= count;
        } else {
            client->received += count;
            read_head(client);
        }
        if (!client->unread) {
            answered++;
            begin(client);
            return;
        }
    }
}

int main(int argc, char **argv)
{
    if (argc != 6)
        errx(2, "usage: replay PORT CONNECTIONS SECONDS HEADS BODY");
    struct sockaddr_in server = {AF_INET, htons(atoi(argv[1])), {htonl(INADDR_LOOPBACK)}};
    int count = atoi(argv[2]), poller = epoll_create1(0);
    struct client *clients = calloc(count, sizeof *clients);
    heads = mapped(argv[4]);
    body = mapped(argv[5]);
    for (struct client *one = clients; one < clients + count; one++) {
        one->socket = socket(AF_INET, SOCK_STREAM, 0);
        if (connect(one->socket, (struct sockaddr *)&server, sizeof server))
            err(1, "connect");
        setsockopt(one->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        fcntl(one->socket, F_SETFL, O_NONBLOCK);
        struct epoll_event wanted = {EPOLLIN | EPOLLOUT | EPOLLET, {.ptr = one}};
        epoll_ctl(poller, EPOLL_CTL_ADD, one->socket, &wanted);
    }
    double start_s = clock_s();
    end_s = start_s + atof(argv[3]);
    for (int i = 0; i < count; i++)
        begin(&clients[i]);
    while (answered < begun) {
        struct epoll_event events[EVENTS_MAX];
        int ready = epoll_wait(poller, events, EVENTS_MAX, PATIENCE_MS);
        if (!ready)
            errx(1, "the server does not answer");
        for (int i = 0; i < ready; i++) {
            send_more(events[i].data.ptr);
            receive_more(events[i].data.ptr);
        }
    }
    printf("%ld %f\n", answered, clock_s() - start_s);
    return 0;
}
