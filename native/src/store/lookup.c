/* See lookup.h. */
#include "store/lookup.h"
#include "store/cluster.h"

_Static_assert((int)STORE_VOTERS_MAX <= (int)CALLS_PER_READ, "each voter may need a call");

static int find_voters(struct lookup *lookup, const struct store_cluster *cluster)
{
    const struct store_ring *ring = cluster_ring(cluster, lookup->key.prefix);
    lookup->voter_count = 0;
    if (!ring || ring->voters.width > STORE_VOTERS_MAX)
        return 0;
    const uint16_t *voters = table_row(&ring->voters, lookup->key.prefix);
    for (size_t i = 0; i < ring->voters.width && voters[i] != STORE_NO_DEVICE; i++)
        lookup->voters[lookup->voter_count++] = voters[i];
    return lookup->voter_count != 0;
}

static int count_vote(struct lookup *lookup, const struct vote *vote)
{
    if (lookup->has_vote && memcmp(&lookup->vote, vote, sizeof *vote))
        return STORE_DIFFERENT;
    lookup->has_vote = 1;
    lookup->vote = *vote;
    return STORE_READY;
}

static int ask_local(struct lookup *lookup, struct store_device *device)
{
    struct vote vote;
    int status = entries_vote(device, &lookup->key, &vote, lookup->packed_size ? NULL : lookup->packed, &lookup->packed_size);
    return status ? status : count_vote(lookup, &vote);
}

static void ask_remote(struct lookup *lookup, struct reader *reader, uint16_t device)
{
    int needs_record = !lookup->packed_size && !lookup->call_count;
    struct wire_request request = {.kind = needs_record ? WIRE_RECORD : WIRE_VOTE, .device = device, .key.object = lookup->key};
    client_request(reader->client, &reader->calls[lookup->call_count++], &request, (uint8_t *)lookup->packed,
                   needs_record ? sizeof lookup->packed : 0);
}

/* Asks all local voters that can answer at once, as Python does, and the fastest others that a majority needs. */
static int ask_voters(struct lookup *lookup, struct reader *reader)
{
    size_t needed = lookup->voter_count / 2 + 1, asked = 0;
    uint32_t taken = 0;
    int shortage = STORE_UNAVAILABLE;
    for (size_t i = 0; i < lookup->voter_count; i++) {
        struct store_device *device = cluster_device(reader->cluster, lookup->voters[i]);
        if (!device || !device->index)
            continue;
        taken |= 1u << i;
        int status = ask_local(lookup, device);
        if (status == STORE_COLD)
            shortage = status;
        else if (status && status != STORE_UNAVAILABLE)
            return status;
        asked += !status;
    }
    for (; asked < needed; asked++) {
        int next = cluster_choose(reader->cluster, lookup->voters, lookup->voter_count, taken, STORE_RECORDS);
        if (next < 0)
            return shortage;
        taken |= 1u << next;
        ask_remote(lookup, reader, lookup->voters[next]);
    }
    return STORE_WAITING;
}

void lookup_start(struct lookup *lookup, struct reader *reader, const struct path *path, uint32_t policy,
                  struct store_text version)
{
    lookup->status = STORE_UNSUPPORTED;
    lookup->call_count = lookup->packed_size = 0;
    lookup->has_vote = 0;
    lookup->epoch = reader->cluster->epoch;
    if (path->size > PATH_BYTES_MAX || version.size > STORE_ID_BYTES || policy > UINT16_MAX)
        return;
    lookup->key = (struct object_key){.version_size = (uint8_t)version.size};
    if (version.size)
        memcpy(lookup->key.version, version.data, version.size);
    path_prefix(path, reader->cluster->salt, policy, lookup->key.prefix);
    lookup->status = find_voters(lookup, reader->cluster) ? ask_voters(lookup, reader) : STORE_UNAVAILABLE;
}

static int collect(struct lookup *lookup, struct reader *reader)
{
    /* Python does not know of this lookup, so it must not outlast the rings that it began with. */
    if (lookup->epoch != reader->cluster->epoch)
        return STORE_UNAVAILABLE;
    int result = STORE_READY;
    for (size_t i = 0; i < lookup->call_count; i++) {
        const struct call *call = &reader->calls[i];
        int status = call->status ? call->status : count_vote(lookup, &call->response.vote);
        if (status == STORE_WAITING)
            result = reader_await(reader, call->device, STORE_RECORDS);
        else if (status)
            return status;
    }
    return result;
}

static int decode(struct lookup *lookup, const struct reader *reader)
{
    int is_remote = !lookup->packed_size;
    if (is_remote)
        lookup->packed_size = reader->calls[0].response.size;
    int status = record_decode((struct store_text){lookup->packed, lookup->packed_size}, &lookup->record);
    if (status || !is_remote)
        return status;
    uint8_t digest[DIGEST_BYTES];
    vote_digest(&lookup->key, &lookup->record, digest);
    return memcmp(digest, lookup->vote.digest, DIGEST_BYTES) ? STORE_DAMAGED : STORE_READY;
}

int lookup_result(struct lookup *lookup, struct reader *reader)
{
    if (lookup->status == STORE_WAITING && !(lookup->status = collect(lookup, reader)))
        lookup->status = decode(lookup, reader);
    return lookup->status;
}
