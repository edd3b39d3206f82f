/* The TLS policy of native connections. Keep it as strict as atoll/crypto/node_tls.py. */
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "connection/connection.h"

/* The default suites of TLS 1.3, with the fastest first. */
#define SUITES "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"

enum { SECURITY_LEVEL = 2 }; /* as in Python: no SHA-1, and no RSA key below 2,048 bits */

const char *tls_take_error(void)
{
    const char *reason = ERR_reason_error_string(ERR_get_error());
    ERR_clear_error();
    return reason ? reason : "unknown TLS error";
}

static int configure(SSL_CTX *context, const char *certificate, const char *key, const char *authority)
{
    if (SSL_CTX_get_security_level(context) < SECURITY_LEVEL)
        SSL_CTX_set_security_level(context, SECURITY_LEVEL);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                                     SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_default_passwd_cb_userdata(context, ""); /* never prompt on a terminal */
    if (authority)
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    return SSL_CTX_set_min_proto_version(context, authority ? TLS1_3_VERSION : TLS1_2_VERSION) &&
           SSL_CTX_set_ciphersuites(context, SUITES) &&
           SSL_CTX_set_cipher_list(context, "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:!SHA1:!AESCCM") &&
           SSL_CTX_set_num_tickets(context, 0) &&
           SSL_CTX_use_certificate_chain_file(context, certificate) == 1 &&
           SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) == 1 &&
           SSL_CTX_check_private_key(context) &&
           (!authority || SSL_CTX_load_verify_locations(context, authority, NULL));
}

SSL_CTX *tls_context_new(const char *certificate, const char *key, const char *authority,
                         const char **error)
{
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    if (context && configure(context, certificate, key, authority))
        return context;
    *error = tls_take_error();
    SSL_CTX_free(context);
    return NULL;
}

static int select_http(SSL *tls, const unsigned char **selected, unsigned char *size, const unsigned char *offered,
                       unsigned offered_size, void *unused)
{
    static const unsigned char HTTP[] = "\x08http/1.1";
    (void)tls, (void)unused;
    int result = SSL_select_next_proto((unsigned char **)selected, size, HTTP, sizeof HTTP - 1, offered, offered_size);
    return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

int tls_context_serve_https(SSL_CTX *context, const char *ciphers)
{
    SSL_CTX_set_alpn_select_cb(context, select_http, NULL);
    SSL_CTX_clear_options(context, SSL_OP_NO_TICKET);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_SERVER);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS); /* most clients are idle most of the time */
    int is_done = SSL_CTX_set_num_tickets(context, 2) && SSL_CTX_set_cipher_list(context, ciphers);
    ERR_clear_error();
    return is_done;
}

void tls_context_free(SSL_CTX *context)
{
    SSL_CTX_free(context);
}
