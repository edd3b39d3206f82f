/* The formats of times in requests, responses and logs. Times are seconds since 1970, in UTC. */
#ifndef ATOLL_FRONT_DATES_H
#define ATOLL_FRONT_DATES_H

#include "front/text.h"

/* A time outside the years 1970 to 9999 makes the writer overflow. */
void write_http_date(struct writer *writer, int64_t second); /* Sun, 06 Nov 1994 08:49:37 GMT */
void write_iso_date(struct writer *writer, int64_t second);  /* 1994-11-06T08:49:37 */

/* These return -1 for anything but a valid time in exactly this form. */
int64_t parse_http_date(struct text text);
int64_t parse_signing_date(struct text text); /* 19941106T084937Z */

#endif
