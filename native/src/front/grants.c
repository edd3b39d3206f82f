/* See grants.h. */
#include <openssl/crypto.h>

#include "front/grants.h"

enum { NAME_BYTES_MAX = 1024 }; /* of an object, as in storage/model/path.py */

/* FNV-1a. Collisions only cost comparisons, and the table is small. */
static uint32_t hash(struct text credential, struct text host)
{
    uint32_t value = 2166136261u;
    for (size_t i = 0; i < credential.size; i++)
        value = (value ^ (uint8_t)credential.data[i]) * 16777619u;
    for (size_t i = 0; i < host.size; i++)
        value = (value ^ (uint8_t)host.data[i]) * 16777619u;
    return value;
}

int grants_add(struct grants *grants, struct front_grant *grant)
{
    if (grants->count == FRONT_GRANTS_MAX)
        return 0;
    grants->hashes[grants->count] = hash(grant->credential, grant->host);
    grants->entries[grants->count++] = grant;
    return 1;
}

void grants_remove(struct grants *grants, const struct front_grant *grant)
{
    for (size_t i = 0; i < grants->count; i++) {
        if (grants->entries[i] == grant) {
            grants->count--;
            grants->hashes[i] = grants->hashes[grants->count];
            grants->entries[i] = grants->entries[grants->count];
            return;
        }
    }
}

static int is_holder(const struct front_grant *grant, const struct claim *claim)
{
    return text_equals(claim->credential, grant->credential) && claim->token.size == grant->token.size &&
           (!grant->token.size || !CRYPTO_memcmp(claim->token.data, grant->token.data, grant->token.size));
}

/* Returns the name of the object that a target addresses in the grant's bucket; empty for none. */
static struct text object_name(const struct front_grant *grant, const struct target *target)
{
    struct text name = target->path, raw = target->raw_path;
    text_skip(&name, TEXT("/"));
    text_skip(&raw, TEXT("/"));
    /* Python splits the path before it decodes it, so an encoded slash does not end the bucket's name. */
    if (!grant->is_virtual_host && !(text_equals(text_split(&raw, '/'), grant->bucket) &&
                                     text_equals(text_split(&name, '/'), grant->bucket)))
        return (struct text){0};
    /* What a leading slash means depends on a setting. */
    return name.size > NAME_BYTES_MAX || text_starts(name, TEXT("/")) ? (struct text){0} : name;
}

struct front_grant *grants_find(const struct grants *grants, const struct request *request,
                                const struct claim *claim, int is_tls, int64_t now_us, struct text *name)
{
    struct text host = request->headers[HEADER_HOST];
    int names_version = request->target.parameters[PARAMETER_VERSION_ID].data != NULL;
    uint32_t wanted = hash(claim->credential, host);
    for (size_t i = 0; i < grants->count; i++) {
        struct front_grant *grant = grants->entries[i];
        if (grants->hashes[i] != wanted || now_us >= grant->expires_us || (grant->needs_tls && !is_tls) ||
            (names_version && !grant->may_read_versions) || !text_equals(host, grant->host))
            continue;
        *name = object_name(grant, &request->target);
        if (name->size && text_starts(*name, grant->prefix) && is_holder(grant, claim))
            return grant;
    }
    return NULL;
}
