/* For the fuzzers of volumes: a device with one file and its server. */
#pragma once
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fuzz.h"
#include "kernels/kernels.h"
#include "volume/volume.h"

enum { BLOCK = VOLUME_BLOCK_BYTES };

/* A number near a power of two, where overflows are. */
static uint64_t edge(void)
{
    return ((uint64_t)1 << draw(64)) + (draw(5) - 2) * (draw(2) ? 1 : BLOCK);
}

#define FILE_NAME "payload/segment" /* in the working folder */

struct device {
    int file, sockets[2], is_served;
    pthread_t thread;
    struct connection *connection;
    struct block_descriptor descriptor;
    struct block_client client;
    struct block_channel channel;
    struct block_table table;
};

static void *serve_device(void *argument)
{
    struct device *device = argument;
    struct connection *connection = connection_new(device->sockets[1]);
    block_serve(connection, ".", 600);
    shutdown(device->sockets[1], SHUT_RDWR);
    connection_free(connection);
    return NULL;
}

static struct device *open_device(int is_served)
{
    struct device *d = calloc(1, sizeof *d);
    signal(SIGPIPE, SIG_IGN); /* for connection_send_file */
    mkdir("payload", 0700);
    d->file = open(FILE_NAME, O_RDWR | O_CREAT, 0600);
    need(d->file >= 0 && !socketpair(AF_UNIX, SOCK_STREAM, 0, d->sockets), "no descriptors");
    d->client = (struct block_client){.epoll = epoll_create1(0), .descriptors = &d->descriptor,
                                      .descriptor_count = 1, .unpolled = -1};
    d->channel.client = d->table.client = &d->client;
    need(!block_channel_connect(&d->channel, d->connection = connection_new(d->sockets[0])), "no channel");
    need(!(d->is_served = is_served) || !pthread_create(&d->thread, NULL, serve_device, d), "no thread");
    return d;
}

static struct block_file device_file(struct device *device, int is_local, uint64_t offset)
{
    return (struct block_file){&device->channel, FILE_NAME, is_local ? FILE_NAME : NULL, 1, offset};
}

static void close_device(struct device *device)
{
    block_channel_disconnect(&device->channel);
    need(!device->client.reads, "a read outlives its channel");
    connection_free(device->connection);
    close(device->sockets[0]);
    if (device->is_served)
        pthread_join(device->thread, NULL);
    block_close_all(&device->descriptor, 1);
    close(device->sockets[1]);
    close(device->client.epoll);
    close(device->file);
    unlink(FILE_NAME);
    free(device);
}
