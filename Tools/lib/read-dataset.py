"""Creates and reads the data sets of 'Tools/bench dataset'.

    read-dataset.py create DIRECTORY MIB
    read-dataset.py FORMAT DIRECTORY RANK NODES EPOCH

A reader prints the number of samples, the sum of their checksums, the bytes that it has read from
NFS, and the seconds that it took.
"""
import io
import os
import random
import shutil
import sys
import tarfile
import time
import types
import zlib

PACKAGES = os.path.dirname(__file__) + "/arrow"
ROW_GROUPS, ROWS, COLUMNS = 40, 32_768, 16


def create(root, mebibytes):
    import numpy
    import pyarrow.parquet
    from PIL import Image

    generator = numpy.random.default_rng(1)
    os.makedirs(f"{root}/shards")
    total, number, shard = 0, 0, None
    while total < mebibytes << 20:
        # Noise does not compress, so these have 40 to 200 KB, like the images of ImageNet.
        side = int(generator.integers(220, 480))
        path = f"{root}/images/{number // 200:04}/{number:07}.jpg"
        os.makedirs(os.path.dirname(path), exist_ok=True)
        Image.fromarray(generator.integers(0, 256, (side, side, 3), "uint8")).save(path, quality=90)
        if number % 64 == 0:
            if shard:
                shard.close()
            shard = tarfile.open(f"{root}/shards/{number // 64:05}.tar", "w", format=tarfile.USTAR_FORMAT)
        shard.add(path, os.path.basename(path))
        total, number = total + os.path.getsize(path), number + 1
    shard.close()
    for number in (0, 1):
        shutil.copytree(PACKAGES, f"{root}/copy/{number}")
    os.makedirs(f"{root}/parquet")
    table = pyarrow.table({f"c{n}": generator.random(ROW_GROUPS * ROWS) for n in range(COLUMNS)})
    pyarrow.parquet.write_table(
        table, f"{root}/parquet/table.parquet", row_group_size=ROWS, use_dictionary=False)


def decode(data):
    from PIL import Image

    return zlib.crc32(Image.open(io.BytesIO(data)).tobytes())


def train(root, rank, nodes, epoch, kind):
    import torch.utils.data as data

    class Images(data.Dataset):
        def __len__(self):
            return len(paths)

        def __getitem__(self, index):
            with open(paths[index], "rb") as file:
                return decode(file.read())

    class Shards(data.IterableDataset):
        def __iter__(self):
            worker = data.get_worker_info()
            for path in paths[rank::nodes][worker.id::worker.num_workers]:
                with tarfile.open(path, "r|") as shard:
                    for member in shard:
                        yield decode(shard.extractfile(member).read())

    timer.start = time.monotonic()
    paths = sorted(f"{top}/{name}" for top, _, names in os.walk(f"{root}/{kind}") for name in names)
    if kind == "images":
        sampler = data.DistributedSampler(Images(), nodes, rank)
        sampler.set_epoch(epoch)
        # Drop the samples that it repeats to give all nodes the same number.
        sampler = list(sampler)[:len(paths[rank::nodes])]
        loader = data.DataLoader(Images(), 32, sampler=sampler, num_workers=2)
    else:
        random.Random(epoch).shuffle(paths)
        loader = data.DataLoader(Shards(), 32, num_workers=2)
    sums = [value for batch in loader for value in batch.tolist()]
    return len(sums), sum(sums)


def read_column(root, *_):
    import pyarrow.parquet

    timer.start = time.monotonic()
    column = pyarrow.parquet.ParquetFile(f"{root}/parquet/table.parquet").read(["c7"])["c7"]
    return len(column), zlib.crc32(column.to_numpy().tobytes())


def import_copy(root, rank, nodes, epoch, _):
    """Imports packages from one directory in odd epochs, and from its copy in even ones."""
    sys.path[0] = f"{root}/copy/{epoch % 2}"
    import numpy.random
    import pyarrow.dataset

    return 1, int(pyarrow.array(numpy.arange(100)).sum().as_py())


def share_checkpoint(root, rank, nodes, epoch, _):
    """Rank 0 saves a model whose last layer depends on the epoch, and the others load it at once."""
    path, marker = f"{root}/checkpoint/model.safetensors", f"{root}/checkpoint/{epoch}"
    layers = {f"layer{n:02}": random.Random(n + 100 * epoch * (n == 15)).randbytes(4 << 20) for n in range(16)}
    if rank == 0 and nodes > 1:
        import numpy
        import safetensors.numpy

        safetensors.numpy.save_file({name: numpy.frombuffer(data, "uint8") for name, data in layers.items()}, path)
        open(marker, "w").close()
    elif rank > 0:
        while not os.path.exists(marker):
            time.sleep(0.05)
        timer.start = time.monotonic()
        with open(path, "rb") as file:
            file.seek(8 + int.from_bytes(file.read(8), "little"))
            assert all(file.read(4 << 20) == data for data in layers.values()), "wrong bytes"
    return 0, 0


def bytes_from_nfs():
    with open("/proc/self/mountstats") as file:
        return sum(int(line.split()[5]) for line in file if line.startswith("\tbytes:"))


if __name__ == "__main__":
    timer = types.SimpleNamespace(start=time.monotonic())
    command, root, *numbers = sys.argv[1:]
    reader = {"parquet": read_column, "copy": import_copy, "checkpoint": share_checkpoint}.get(command, train)
    if command not in ("images", "shards"):
        # pyarrow needs a newer NumPy than the system's PyTorch accepts.
        sys.path.insert(0, PACKAGES)
    if command == "create":
        create(root, int(numbers[0]))
    else:
        print(*reader(root, *map(int, numbers), command), bytes_from_nfs(), time.monotonic() - timer.start)
