/* Answers the requests of another node, from this node's devices; see wire.h. */
#ifndef ATOLL_STORE_SERVER_H
#define ATOLL_STORE_SERVER_H

#include "store/channel.h"
#include "store/payload.h"

/* Does a bounded amount of work. The epoll reports the channel again if more is left. */
void server_run(struct store_channel *channel, struct payload_pool *pool);

/* Closes the payloads that are open for the other node. */
void server_end(struct store_channel *channel);

#endif
