/*
 * The volumes' core as a whole. docs/design/volume-log.md has the formats.
 *
 * `level` chooses among the kernels for checksums, as in kernels.h.
 */
#ifndef ATOLL_VOLUME_H
#define ATOLL_VOLUME_H

#include "connection/connection.h"
#include "volume_log/log.h"
#include "volume/cipher.h"
#include "volume/map.h"
#include "block/block.h"
#include "volume/files.h"
#include "volume/limits.h"
#include "volume/counters.h"
#include "volume/serve.h"
#include "volume/round.h"

#endif
