"""Creates and reads the data sets of 'Tools/bench dataset'.

    read-dataset.py create DIRECTORY MIB
    read-dataset.py images|shards|parquet DIRECTORY RANK NODES EPOCH

A reader prints the number of samples, the sum of their checksums, and the seconds that it took.
"""
import io
import os
import random
import sys
import tarfile
import time
import zlib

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
    os.makedirs(f"{root}/parquet")
    table = pyarrow.table({f"c{n}": generator.random(ROW_GROUPS * ROWS) for n in range(COLUMNS)})
    pyarrow.parquet.write_table(
        table, f"{root}/parquet/table.parquet", row_group_size=ROWS, use_dictionary=False)


def decode(data):
    from PIL import Image

    return zlib.crc32(Image.open(io.BytesIO(data)).tobytes())


def train(kind, root, rank, nodes, epoch):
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

    start = time.monotonic()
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
    return len(sums), sum(sums), time.monotonic() - start


def read_column(root):
    import pyarrow.parquet

    start = time.monotonic()
    column = pyarrow.parquet.ParquetFile(f"{root}/parquet/table.parquet").read(["c7"])["c7"]
    return len(column), zlib.crc32(column.to_numpy().tobytes()), time.monotonic() - start


if __name__ == "__main__":
    command, root, *numbers = sys.argv[1:]
    if command in ("create", "parquet"):
        # pyarrow needs a newer NumPy than the system's PyTorch accepts.
        sys.path.insert(0, os.path.dirname(__file__) + "/arrow")
    if command == "create":
        create(root, int(numbers[0]))
    else:
        print(*(read_column(root) if command == "parquet" else train(command, root, *map(int, numbers))))
