#include <xxhash.h>

// These variants select the best x86 vector instructions at run time. Only a library that was
// built with DISPATCH=1 has them, so the references are weak.
__attribute__((weak))
XXH128_hash_t XXH3_128bits_dispatch(const void *, size_t);
__attribute__((weak))
XXH64_hash_t XXH3_64bits_withSeed_dispatch(const void *, size_t, XXH64_hash_t);

static inline XXH128_hash_t cxxhash_128(const void *bytes, size_t count) {
  return XXH3_128bits_dispatch ? XXH3_128bits_dispatch(bytes, count) : XXH3_128bits(bytes, count);
}

static inline XXH64_hash_t cxxhash_64(const void *bytes, size_t count, XXH64_hash_t seed) {
  return XXH3_64bits_withSeed_dispatch ? XXH3_64bits_withSeed_dispatch(bytes, count, seed)
                                       : XXH3_64bits_withSeed(bytes, count, seed);
}
