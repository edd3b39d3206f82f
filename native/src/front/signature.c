/* See signature.h. */
#define OPENSSL_API_COMPAT 10101 /* the newer interface to hashes allocates memory for each one */
#include <openssl/crypto.h>
#include <openssl/sha.h>

#include "front/dates.h"
#include "front/signature.h"

#define ALGORITHM "AWS4-HMAC-SHA256"
#define UNSIGNED_PAYLOAD TEXT("UNSIGNED-PAYLOAD")
#define EMPTY_SHA256 TEXT("e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855")

enum {
    SKEW_S_MAX = 15 * 60,
    EXPIRES_S_MAX = 7 * 24 * 3600,
    EXPIRES_DIGITS_MAX = 12, /* with leading zeros */
    DAY_BYTES = 8,
    SCOPE_PARTS = 4,
    CANONICAL_BYTES_MAX = 2 * FRONT_HEAD_BYTES_MAX
};

/* Removes "name=value" and the comma after it, with at most one space before it. Returns the value. */
static struct text next_component(struct text *rest, struct text name)
{
    text_skip(rest, TEXT(" "));
    return text_skip(rest, name) ? text_split(rest, ',') : (struct text){0};
}

static int read_header(const struct text *headers, struct claim *claim)
{
    struct text rest = headers[HEADER_AUTHORIZATION];
    if (!text_skip(&rest, TEXT(ALGORITHM " ")))
        return 0;
    claim->credential = next_component(&rest, TEXT("Credential="));
    claim->signed_headers = next_component(&rest, TEXT("SignedHeaders="));
    claim->signature = next_component(&rest, TEXT("Signature="));
    claim->token = headers[HEADER_TOKEN];
    claim->timestamp = headers[HEADER_DATE];
    claim->content_sha256 = headers[HEADER_CONTENT_SHA256];
    return !rest.data && claim->credential.size &&
           (text_equals(claim->content_sha256, EMPTY_SHA256) ||
            text_equals(claim->content_sha256, UNSIGNED_PAYLOAD));
}

static int read_query(const struct text *parameters, struct claim *claim)
{
    struct text content_sha256 = parameters[PARAMETER_CONTENT_SHA256];
    claim->credential = parameters[PARAMETER_CREDENTIAL];
    claim->signed_headers = parameters[PARAMETER_SIGNED_HEADERS];
    claim->signature = parameters[PARAMETER_SIGNATURE];
    claim->token = parameters[PARAMETER_TOKEN];
    claim->timestamp = parameters[PARAMETER_DATE];
    claim->expires = parameters[PARAMETER_EXPIRES];
    claim->content_sha256 = UNSIGNED_PAYLOAD;
    return text_equals(parameters[PARAMETER_ALGORITHM], TEXT(ALGORITHM)) && claim->credential.size &&
           claim->expires.size && (!content_sha256.data || text_equals(content_sha256, UNSIGNED_PAYLOAD));
}

static int has_any(const struct text *parameters, enum parameter first, enum parameter last)
{
    for (enum parameter parameter = first; parameter <= last; parameter++)
        if (parameters[parameter].data)
            return 1;
    return 0;
}

int read_claim(const struct request *request, struct claim *claim)
{
    const struct text *headers = request->headers, *parameters = request->target.parameters;
    int is_valid;
    *claim = (struct claim){0};
    if (has_any(parameters, PARAMETER_ALGORITHM, PARAMETER_SIGNED_HEADERS))
        is_valid = !headers[HEADER_AUTHORIZATION].data && !headers[HEADER_TOKEN].data &&
                   !headers[HEADER_CONTENT_SHA256].data && read_query(parameters, claim);
    else if (parameters[PARAMETER_CHECKSUM_MODE].data) /* only a presigned URL carries headers */
        is_valid = 0;
    else if (headers[HEADER_AUTHORIZATION].data)
        is_valid = read_header(headers, claim);
    else /* an anonymous caller may not override headers of the response */
        is_valid = !headers[HEADER_TOKEN].data &&
                   !has_any(parameters, PARAMETER_CACHE_CONTROL, PARAMETER_RESPONSE_EXPIRES);
    return is_valid ? 0 : FRONT_SIGNATURE;
}

static int is_current(const struct claim *claim, int64_t now_s)
{
    int64_t signed_s = parse_signing_date(claim->timestamp);
    if (signed_s < 0 || signed_s > now_s + SKEW_S_MAX || claim->expires.size > EXPIRES_DIGITS_MAX)
        return 0;
    int64_t lifetime_s = claim->expires.data ? text_number(claim->expires) : SKEW_S_MAX;
    return lifetime_s >= 1 && lifetime_s <= EXPIRES_S_MAX && now_s <= signed_s + lifetime_s;
}

/* Returns the end of a credential, from its date on. The access key before it may contain slashes. */
static struct text scope_of(struct text credential)
{
    int slashes = 0;
    for (size_t at = credential.size; at > 0; at--)
        if (credential.data[at - 1] == '/' && ++slashes == SCOPE_PARTS)
            return (struct text){credential.data + at, credential.size - at};
    return (struct text){0};
}

static void write_encoded(struct writer *writer, struct text text, int is_path)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = (uint8_t)text.data[i];
        if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
            c == '.' || c == '_' || c == '~' || (c == '/' && is_path)) {
            write_text(writer, (struct text){text.data + i, 1});
        } else {
            WRITE(writer, "%");
            write_in_hex(writer, &c, 1, 1);
        }
    }
}

static void write_query(struct writer *writer, const struct text *parameters)
{
    size_t start = writer->size;
    for (int parameter = 0; parameter < PARAMETER_COUNT; parameter++) {
        if (!parameters[parameter].data || parameter == PARAMETER_SIGNATURE)
            continue;
        if (writer->size > start)
            WRITE(writer, "&");
        write_text(writer, PARAMETER_NAMES[parameter]);
        WRITE(writer, "=");
        write_encoded(writer, parameters[parameter], 0);
    }
}

/* Writes the signed headers. Returns 0 if one is absent, or if one that must be signed is not. */
static int write_headers(struct writer *writer, const struct text *headers, struct text names)
{
    char is_signed[FRONT_HEADERS_MAX] = {[HEADER_CONTENT_SHA256] = 1}; /* it is in the text anyway */
    do {
        int header = text_find(text_split(&names, ';'), HEADER_NAMES, FRONT_HEADERS_MAX);
        if (header < 0 || !headers[header].data)
            return 0;
        is_signed[header] = 1;
        write_text(writer, HEADER_NAMES[header]);
        WRITE(writer, ":");
        for (struct text words = headers[header]; words.size;) {
            struct text word = text_split(&words, ' ');
            write_text(writer, word);
            if (word.size && words.size)
                WRITE(writer, " ");
        }
        WRITE(writer, "\n");
    } while (names.data && !writer->has_overflowed);
    for (int header = 0; header < FRONT_HEADERS_MAX; header++)
        if (headers[header].data && !is_signed[header] &&
            (header == HEADER_HOST || text_starts(HEADER_NAMES[header], TEXT("x-amz-"))))
            return 0;
    return 1;
}

static int write_canonical_request(struct writer *writer, const struct request *request,
                                   const struct claim *claim)
{
    write_text(writer, request->is_head ? TEXT("HEAD\n") : TEXT("GET\n"));
    write_encoded(writer, request->target.path, 1);
    WRITE(writer, "\n");
    write_query(writer, request->target.parameters);
    WRITE(writer, "\n");
    if (!write_headers(writer, request->headers, claim->signed_headers))
        return 0;
    WRITE(writer, "\n");
    write_text(writer, claim->signed_headers);
    WRITE(writer, "\n");
    write_text(writer, claim->content_sha256);
    return !writer->has_overflowed;
}

static void sha256(struct text first, struct text second, uint8_t digest[SHA256_DIGEST_LENGTH])
{
    SHA256_CTX state;
    SHA256_Init(&state);
    SHA256_Update(&state, first.data, first.size);
    SHA256_Update(&state, second.data, second.size);
    SHA256_Final(digest, &state);
}

/* HMAC-SHA256 (RFC 2104). */
static void hmac(const uint8_t key[FRONT_KEY_BYTES], struct text text, uint8_t digest[SHA256_DIGEST_LENGTH])
{
    char inner[SHA256_CBLOCK], outer[SHA256_CBLOCK];
    for (size_t i = 0; i < SHA256_CBLOCK; i++) {
        uint8_t byte = i < FRONT_KEY_BYTES ? key[i] : 0;
        inner[i] = (char)(byte ^ 0x36);
        outer[i] = (char)(byte ^ 0x5c);
    }
    sha256((struct text){inner, sizeof inner}, text, digest);
    sha256((struct text){outer, sizeof outer}, (struct text){(char *)digest, SHA256_DIGEST_LENGTH}, digest);
}

int verify_claim(const struct request *request, const struct claim *claim,
                 const uint8_t signing_key[FRONT_KEY_BYTES], int64_t now_s)
{
    char buffer[CANONICAL_BYTES_MAX];
    uint8_t digest[SHA256_DIGEST_LENGTH];
    struct writer writer = {buffer, 0, sizeof buffer, 0};
    struct text scope = scope_of(claim->credential);
    if (!is_current(claim, now_s) || !text_starts(scope, (struct text){claim->timestamp.data, DAY_BYTES}) ||
        !write_canonical_request(&writer, request, claim))
        return 0;
    sha256(written(&writer), TEXT(""), digest);

    writer.size = 0;
    WRITE(&writer, ALGORITHM "\n");
    write_text(&writer, claim->timestamp);
    WRITE(&writer, "\n");
    write_text(&writer, scope);
    WRITE(&writer, "\n");
    write_in_hex(&writer, digest, sizeof digest, 0);
    hmac(signing_key, written(&writer), digest);

    writer.size = 0;
    write_in_hex(&writer, digest, sizeof digest, 0);
    return !writer.has_overflowed && claim->signature.size == writer.size &&
           !CRYPTO_memcmp(claim->signature.data, writer.data, writer.size);
}
