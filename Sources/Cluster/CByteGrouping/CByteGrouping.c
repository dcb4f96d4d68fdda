// In trained weights, only the high byte of each value (the sign and seven bits of the exponent) is
// redundant. It takes few values but forms no long repeats, so a fixed four-bit code is both
// smaller and much faster than LZ4. The other bytes are noise and are copied.

#include "CByteGrouping.h"

#include <string.h>

enum { HEADER_BYTES = 2, GROUP_VALUES = 32, EXCEPTION_BYTES = 4, MAGNITUDES = 8, MAX_BASE = 120 };

// One SSE2 or NEON register, at any address. A group has two of them for each byte of a value.
typedef uint8_t vector __attribute__((vector_size(16), aligned(1), may_alias));
typedef uint64_t halves __attribute__((vector_size(16)));

// Inlining makes `width` a constant, which keeps a group in registers.
#define INLINE static inline __attribute__((always_inline))

// Moves the even bytes of `width` vectors to the first half and the odd bytes to the second.
INLINE void deinterleave(vector *v, size_t width) {
  vector result[4];
  for (size_t i = 0; i < width / 2; i++) {
    result[i] = __builtin_shufflevector(
        v[2 * i], v[2 * i + 1], 0, 2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30);
    result[width / 2 + i] = __builtin_shufflevector(
        v[2 * i], v[2 * i + 1], 1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 25, 27, 29, 31);
  }
  memcpy(v, result, width * sizeof(vector));
}

// The inverse of `deinterleave`.
INLINE void interleave(vector *v, size_t width) {
  vector result[4];
  for (size_t i = 0; i < width / 2; i++) {
    result[2 * i] = __builtin_shufflevector(
        v[i], v[width / 2 + i], 0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23);
    result[2 * i + 1] = __builtin_shufflevector(
        v[i], v[width / 2 + i], 8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15, 31);
  }
  memcpy(v, result, width * sizeof(vector));
}

cgrouping_layout cgrouping_detect(const void *sample, size_t count) {
  uint32_t seen[4][128] = {0};
  for (size_t i = 0; i < count; i++) seen[i % 4][((const uint8_t *)sample)[i] & 127]++;
  cgrouping_layout best = {0};
  ptrdiff_t most_saved = 0;
  for (size_t width = 2; width <= 4; width += 2) {
    for (size_t high = 0; high < width; high++) {
      ptrdiff_t values = count / width, below[129] = {0};
      for (size_t m = 0; m < 128; m++) {
        below[m + 1] = below[m] + seen[high][m] + (width == 2 ? seen[high + 2][m] : 0);
      }
      for (size_t base = 0; base <= MAX_BASE; base++) {
        ptrdiff_t exceptions = values - (below[base + MAGNITUDES] - below[base]);
        ptrdiff_t saved = values / 2 - exceptions * EXCEPTION_BYTES;
        if (saved <= most_saved) continue;
        most_saved = saved;
        best = (cgrouping_layout){width, (high + 1) % width, base};
      }
    }
  }
  return best;
}

INLINE size_t encode(size_t width, uint8_t skip, uint8_t base, const uint8_t *plain, size_t count,
                     uint8_t *packed, size_t limit) {
  if (count < skip) return 0;
  size_t groups = (count - skip) / (GROUP_VALUES * width);
  size_t length = HEADER_BYTES + count - groups * GROUP_VALUES / 2;
  if (length > limit) return 0;
  packed[0] = skip;
  packed[1] = base;
  memcpy(packed + HEADER_BYTES, plain, skip);
  vector *out = (vector *)(packed + HEADER_BYTES + skip);
  size_t offset = skip;
  for (; groups > 0; groups--, out += 2 * width - 1) {
    vector codes[2];
#pragma unroll
    for (size_t half = 0; half < 2; half++, offset += width * sizeof(vector)) {
      vector v[4];
      memcpy(v, plain + offset, width * sizeof(vector));
      for (size_t round = 0; round < width / 2; round++) deinterleave(v, width);
      for (size_t byte = 0; byte < width - 1; byte++) out[2 * byte + half] = v[byte];
      vector magnitude = (v[width - 1] & 127) - base;
      codes[half] = (v[width - 1] >> 4 & 8) | (magnitude & 7);
      halves outside = (halves)(magnitude >> 3);
      if ((outside[0] | outside[1]) == 0) continue;
      for (size_t at = offset + width - 1; at < offset + width * sizeof(vector); at += width) {
        if ((uint8_t)((plain[at] & 127) - base) < MAGNITUDES) continue;
        if (limit - length < EXCEPTION_BYTES) return 0;
        uint8_t exception[EXCEPTION_BYTES] = {at >> 16, at >> 8, at, plain[at]};
        memcpy(packed + length, exception, EXCEPTION_BYTES);
        length += EXCEPTION_BYTES;
      }
    }
    out[2 * width - 2] = codes[0] | codes[1] << 4;
  }
  memcpy((uint8_t *)out, plain + offset, count - offset);
  return length;
}

INLINE bool decode(
    size_t width, const uint8_t *packed, size_t packed_count, uint8_t *plain, size_t count) {
  if (packed_count < HEADER_BYTES) return false;
  uint8_t skip = packed[0], base = packed[1];
  if (skip >= width || skip > count || base > MAX_BASE) return false;
  size_t groups = (count - skip) / (GROUP_VALUES * width);
  size_t length = HEADER_BYTES + count - groups * GROUP_VALUES / 2;
  if (packed_count < length || (packed_count - length) % EXCEPTION_BYTES != 0) return false;
  memcpy(plain, packed + HEADER_BYTES, skip);
  const vector *in = (const vector *)(packed + HEADER_BYTES + skip);
  size_t offset = skip;
  for (; groups > 0; groups--, in += 2 * width - 1) {
    vector codes = in[2 * width - 2];
#pragma unroll
    for (size_t half = 0; half < 2; half++, offset += width * sizeof(vector), codes >>= 4) {
      vector v[4];
      for (size_t byte = 0; byte < width - 1; byte++) v[byte] = in[2 * byte + half];
      v[width - 1] = (codes & 8) << 4 | ((codes & 7) + base);
      for (size_t round = 0; round < width / 2; round++) interleave(v, width);
      memcpy(plain + offset, v, width * sizeof(vector));
    }
  }
  memcpy(plain + offset, (const uint8_t *)in, count - offset);
  for (; length < packed_count; length += EXCEPTION_BYTES) {
    const uint8_t *exception = packed + length;
    size_t at = exception[0] << 16 | exception[1] << 8 | exception[2];
    if (at >= count) return false;
    plain[at] = exception[3];
  }
  return true;
}

size_t cgrouping_encode(
    cgrouping_layout layout, const void *plain, size_t count, void *packed, size_t limit) {
  return layout.width == 2 ? encode(2, layout.skip, layout.base, plain, count, packed, limit)
                           : encode(4, layout.skip, layout.base, plain, count, packed, limit);
}

bool cgrouping_decode(
    size_t width, const void *packed, size_t packed_count, void *plain, size_t count) {
  return width == 2 ? decode(2, packed, packed_count, plain, count)
                    : decode(4, packed, packed_count, plain, count);
}
