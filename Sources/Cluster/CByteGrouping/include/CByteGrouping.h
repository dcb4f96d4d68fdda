// The byte-grouped block encodings, for arrays of bf16 or fp32 values. docs/internals/protocols.md
// specifies the format. `width` is the size of a value in bytes and must be 2 or 4.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Where the values of a block lie and which exponents they have.
typedef struct {
  /// The size of a value in bytes; 0 if the data does not look like floating-point values.
  uint8_t width;
  /// The number of bytes before the first whole value, less than `width`.
  uint8_t skip;
  /// Eight consecutive magnitudes of a value's high byte (its low seven bits) get a short code.
  /// This is the lowest of them, at most 120.
  uint8_t base;
} cgrouping_layout;

/// Finds the layout from a sample of a block. Each byte's offset in the sample must equal its
/// offset in the block modulo 4.
cgrouping_layout cgrouping_detect(const void *sample, size_t count);

/// Encodes `count` bytes, fewer than 2^24. Returns the encoded length, or 0 if it would exceed
/// `limit`, the capacity of `packed`.
size_t cgrouping_encode(
    cgrouping_layout layout, const void *plain, size_t count, void *packed, size_t limit);

/// Decodes untrusted data into exactly `count` bytes. Returns false if the data is malformed.
bool cgrouping_decode(
    size_t width, const void *packed, size_t packed_count, void *plain, size_t count);
