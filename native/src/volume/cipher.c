/* AES-256-XTS for the data blocks of a volume. */
#include <openssl/err.h>
#include <openssl/evp.h>
#include <stdlib.h>

#include "volume/cipher.h"
#include "volume_log/log.h"

enum { BLOCK = VOLUME_BLOCK_BYTES, SUM_BITS = 27 };

struct volume_cipher {
    EVP_CIPHER_CTX *encrypting, *decrypting;
    uint64_t first_unit; /* never 0, which is a hole */
};

struct volume_cipher *volume_cipher_new(const uint8_t *key, uint32_t first_segment)
{
    struct volume_cipher *cipher = malloc(sizeof *cipher);
    if (!cipher)
        return NULL;
    *cipher = (struct volume_cipher){EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_new(),
                                     (uint64_t)first_segment * VOLUME_SEGMENT_BLOCKS};
    if (first_segment && cipher->encrypting && cipher->decrypting &&
        EVP_EncryptInit_ex(cipher->encrypting, EVP_aes_256_xts(), NULL, key, NULL) &&
        EVP_DecryptInit_ex(cipher->decrypting, EVP_aes_256_xts(), NULL, key, NULL))
        return cipher;
    ERR_clear_error(); /* or a TLS connection would report it */
    volume_cipher_free(cipher);
    return NULL;
}

void volume_cipher_free(struct volume_cipher *cipher)
{
    if (!cipher)
        return;
    EVP_CIPHER_CTX_free(cipher->encrypting);
    EVP_CIPHER_CTX_free(cipher->decrypting);
    free(cipher);
}

/* This cannot fail once the key is set. If it did, going on would store plaintext or serve noise. */
static void transform(EVP_CIPHER_CTX *context, uint64_t unit, const uint8_t *data, uint8_t *out)
{
    const uint64_t tweak[2] = {unit, 0}; /* little-endian, like all formats of volumes */
    int length;
    if (!EVP_CipherInit_ex(context, NULL, NULL, NULL, (const uint8_t *)tweak, -1) ||
        !EVP_CipherUpdate(context, out, &length, data, BLOCK) || length != BLOCK)
        abort();
}

int volume_encrypt(struct volume_cipher *cipher, uint32_t segment, uint32_t block, size_t count,
                   const uint8_t *data, uint8_t *out)
{
    uint64_t unit = (uint64_t)segment * VOLUME_SEGMENT_BLOCKS + block;
    if (unit < cipher->first_unit)
        return -1;
    for (size_t i = 0; i < count; i++)
        transform(cipher->encrypting, unit + i, data + i * BLOCK, out + i * BLOCK);
    return 0;
}

void volume_decrypt(struct volume_cipher *cipher, const uint64_t *places, size_t count, uint8_t *data)
{
    for (size_t i = 0; cipher && i < count; i++)
        if (places[i] >> SUM_BITS >= cipher->first_unit)
            transform(cipher->decrypting, places[i] >> SUM_BITS, data + i * BLOCK, data + i * BLOCK);
}
