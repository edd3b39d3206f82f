/* AWS Signature Version 4, with the rules of storage/s3/signing/v4.py. No I/O. */
#ifndef ATOLL_FRONT_SIGNATURE_H
#define ATOLL_FRONT_SIGNATURE_H

#include "front/request.h"

/* What a request says about its sender. All of it is empty if the request is anonymous. */
struct claim {
    struct text credential, token, timestamp, signed_headers, content_sha256, signature;
    struct text expires; /* only if it is presigned */
};

/* Returns 0, or the reason to decline. */
int read_claim(const struct request *request, struct claim *claim);

/* Whether the claim is valid at this time, covers what it must, and was made with this key. */
int verify_claim(const struct request *request, const struct claim *claim,
                 const uint8_t signing_key[FRONT_KEY_BYTES], int64_t now_s);

#endif
