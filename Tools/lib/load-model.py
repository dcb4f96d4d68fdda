"""Loads a safetensors file in several processes at once, for `Tools/bench model`.

It prints "ready" after its imports, which take longer than a load. For each input line of the form
LOADER RANKS FILE, it prints the slowest rank's time in seconds and a checksum for each rank.
"""

import ctypes
import functools
import multiprocessing
import sys
import time
import zlib
from concurrent.futures import ProcessPoolExecutor

import torch
from fastsafetensors import fastsafe_open
from runai_model_streamer import SafetensorsStreamer
from safetensors import safe_open

SHARD_COUNT = 8


def safetensors(path, _rank):
    """Copies every tensor out of a mapping."""
    with safe_open(path, "pt") as model:
        for name in model.keys():
            yield name, model.get_tensor(name).clone()


def streamer(path, _rank):
    with SafetensorsStreamer() as model:
        model.stream_file(path)
        yield from model.get_tensors()


def fastsafetensors(path, _rank):
    with fastsafe_open(path, nogds=True) as model:
        for name in model.keys():
            yield name, model.get_tensor(name)


def split_axis(name):
    """Returns the axis along which Megatron-LM splits a matrix (arXiv:1909.08053, section 3)."""
    # GPT-2 stores its matrices transposed.
    return int(name.split(".")[-2] in ("o_proj", "down_proj", "c_attn", "c_fc"))


def sliced(path, rank):
    """Copies one tensor-parallel rank's share of each matrix, and all other tensors."""
    with safe_open(path, "pt") as model:
        for name in model.keys():
            tensor = model.get_tensor(name)
            if tensor.dim() == 2:
                tensor = tensor.tensor_split(SHARD_COUNT, split_axis(name))[rank]
            yield name, tensor.clone()


def load(loader, path, rank):
    """Returns the time and a checksum that does not depend on the order of the tensors."""
    loaders = {each.__name__: each for each in (safetensors, streamer, fastsafetensors, sliced)}
    start, checksum = time.monotonic(), 0
    for name, tensor in loaders[loader](path, rank):
        label = zlib.crc32(f"{name} {tensor.dtype} {tensor.shape}".encode())
        checksum += zlib.crc32(tensor.reshape(-1).view(torch.uint8).numpy(), label)
    return time.monotonic() - start, checksum


# Page faults are very slow in User-Mode Linux, so let each tensor reuse the previous ones' memory.
M_TRIM_THRESHOLD, M_MMAP_MAX = -1, -4
ctypes.CDLL(None).mallopt(M_TRIM_THRESHOLD, -1)
ctypes.CDLL(None).mallopt(M_MMAP_MAX, 0)

print("ready", flush=True)
for line in sys.stdin:
    loader, ranks, path = line.rstrip("\n").split(" ", 2)
    with ProcessPoolExecutor(int(ranks), multiprocessing.get_context("fork")) as pool:
        times, checksums = zip(*pool.map(functools.partial(load, loader, path), range(int(ranks))))
    print(max(times), *checksums, flush=True)
