/*
 * The headers of the volumes' core that Python may call, each after those that it needs. The Python
 * module of the same name checks all arguments. docs/design/volume-log.md has the formats.
 *
 * `level` chooses among the kernels for checksums, as in kernels.h.
 */
#ifndef ATOLL_VOLUME_H
#define ATOLL_VOLUME_H

#include "connection.h"
#include "volume_log.h"
#include "volume_cipher.h"
#include "volume_map.h"
#include "block.h"
#include "volume_files.h"
#include "volume_limits.h"
#include "volume_counters.h"
#include "volume_serve.h"
#include "volume_round.h"

#endif
