"""make-files.py COUNT PER_DIRECTORY STEP: creates small files in the current directory.

File N is A/B/N.dat, with PER_DIRECTORY files in each B and 100 directories in each A. A workload
reads every STEPth file. The directories that hold such a file get random data, which does not
compress. All other files are sparse, so that ten million need little more than their inodes.
"""
import os
import sys
import time

SIZE = 3000
count, per_directory, step = map(int, sys.argv[1:])
shown = time.monotonic()
for first in range(0, count, per_directory):
    path = "%d/%d" % divmod(first // per_directory, 100)
    os.makedirs(path)
    directory = os.open(path, os.O_RDONLY)
    is_read = -first % step < per_directory
    for number in range(first, min(count, first + per_directory)):
        file = os.open(f"{number}.dat", os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=directory)
        if is_read:
            os.write(file, os.urandom(SIZE))
        else:
            os.ftruncate(file, SIZE)
        os.close(file)
        if time.monotonic() - shown > 5:
            shown = time.monotonic()
            print(f"    {number:,} of {count:,} files", file=sys.stderr)
    os.close(directory)
