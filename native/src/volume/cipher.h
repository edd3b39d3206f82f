/*
 * Encrypts the data blocks of a volume with OpenSSL's AES-256-XTS (IEEE 1619). A block is one data
 * unit. Its number is its position in the family's segments, so an overwrite gets another tweak.
 */
#ifndef ATOLL_VOLUME_CIPHER_H
#define ATOLL_VOLUME_CIPHER_H

#include <stddef.h>
#include <stdint.h>

enum { VOLUME_KEY_BYTES = 64 };

/* For one thread at a time. */
struct volume_cipher;

/* Segments below `first_segment` are plain. Returns NULL if OpenSSL refuses the key, or has no memory. */
struct volume_cipher *volume_cipher_new(const uint8_t *key, uint32_t first_segment);
void volume_cipher_free(struct volume_cipher *cipher);

/* Encrypts blocks that will follow each other in a segment. Returns 0, or -1 if that is a plain one. */
int volume_encrypt(struct volume_cipher *cipher, uint32_t segment, uint32_t block, size_t count,
                   const uint8_t *data, uint8_t *out);

/* Decrypts verified blocks in place. Does nothing for a NULL cipher, holes and plain segments. */
void volume_decrypt(struct volume_cipher *cipher, const uint64_t *places, size_t count, uint8_t *data);

#endif
