/*
 * The headers that Python may call, each after those that it needs. native/build.py passes them to
 * cffi without their preprocessor lines, so they hold only declarations: no macros or inline
 * functions. The Python module that wraps a header checks all arguments.
 */
#include "kernels/kernels.h"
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
#include "store/store.h"
#include "store/setup.h"
#include "front/front.h"
