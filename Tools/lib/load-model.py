"""Loads a safetensors file for `Tools/bench model`, and prints a checksum and the time in seconds.

Usage: load-model.py mapped|direct|rank FILE
"""

import ctypes
import mmap
import os
import sys
import time
import zlib

import ml_dtypes  # Importing it adds bfloat16 to numpy.
from safetensors import safe_open

RANK, RANK_COUNT = 3, 8


def mapped(path):
    """Copies every tensor out of a mapping."""
    with safe_open(path, "numpy") as model:
        for name in model.keys():
            yield model.get_tensor(name).view("uint8")


def direct(path):
    """Reads the file into an aligned buffer with O_DIRECT, which safetensors does not offer."""
    buffer = mmap.mmap(-1, 16 << 20)
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECT)
    while count := os.readv(descriptor, [buffer]):
        yield memoryview(buffer)[:count]


def split_axis(name):
    """Returns the axis along which Megatron-LM splits a matrix (arXiv:1909.08053, section 3)."""
    # GPT-2 stores its matrices transposed.
    return int(name.split(".")[-2] in ("o_proj", "down_proj", "c_attn", "c_fc"))


def rank(path):
    """Copies one tensor-parallel rank's share of each matrix, and all other tensors."""
    with safe_open(path, "numpy") as model:
        for name in model.keys():
            tensor = model.get_slice(name)
            shape = tensor.get_shape()
            if len(shape) != 2:
                yield model.get_tensor(name).view("uint8")
                continue
            axis = split_axis(name)
            share = slice(shape[axis] * RANK // RANK_COUNT, shape[axis] * (RANK + 1) // RANK_COUNT)
            yield (tensor[:, share] if axis else tensor[share]).view("uint8")


# Page faults are very slow in User-Mode Linux, so let each tensor reuse the previous ones' memory.
M_TRIM_THRESHOLD, M_MMAP_MAX = -1, -4
ctypes.CDLL(None).mallopt(M_TRIM_THRESHOLD, -1)
ctypes.CDLL(None).mallopt(M_MMAP_MAX, 0)

load = {"mapped": mapped, "direct": direct, "rank": rank}[sys.argv[1]]
start, checksum = time.monotonic(), 0
for data in load(sys.argv[2]):
    checksum = zlib.crc32(data, checksum)
print(checksum, time.monotonic() - start)
