/* The start of the library. */
#include "kernels/crc.h"
#include "kernels/gf256.h"

void kernels_init(void)
{
    gf256_init();
    crc_init();
#if defined(__x86_64__)
    crc32c_instruction_init();
#endif
}
