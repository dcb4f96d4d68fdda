/// A job for a ``DistanceTestBed``. It has a directory of its own, so its files are cold whichever
/// jobs have run before. All scripts run in that directory.
public struct DistanceJob: Sendable {
  /// The name of the job and of its directory.
  public var name: String
  /// Makes the files, on the storage. Their contents must differ from those of other jobs.
  public var files = ""
  /// A directory of the host that is copied to the storage before `files` runs.
  public var tree: String?
  /// Runs before the measurement, on each node that runs the job.
  public var preparation: String?
  /// Runs before the measurement, on another node. It makes the job's input.
  public var producer: String?
  /// What is measured. `$run` is a file name that no earlier run of the job has used.
  public var command: String
  /// Runs after the measurement. Its output is appended to that of the command.
  public var verification: String?
  /// Whether the job or its producer writes, so that a second node would find nothing cached.
  public var writes = false

  /// Runs a Python environment's command, after the node has loaded its own Python.
  public static func importing(tree: String, command: String) -> Self {
    Self(
      name: "import", tree: tree,
      preparation: "python3 -B -c 'import ctypes, inspect, pathlib, pickle, platform, secrets'",
      command: command)
  }

  /// Lists 900 files in 67 directories, on four levels.
  public static let listing = Self(
    name: "list",
    files: python(
      """
      folders = level = ["."]
      for width in 6, 2, 4:
        level = [f"{parent}/d{n}" for parent in level for n in range(width)]
        folders = folders + level
      for folder in folders[1:]: os.mkdir(folder)
      for n in range(900): write(f"{folders[n % 67]}/f{n}", 1000 + n)
      """),
    command: "ls -lRn > /tmp/$run",
    verification: "awk '/^-/ { print $1, $5, $NF }' /tmp/$run | cksum")

  /// Reads 300 files of 20 KiB in 6 directories, one after the other.
  public static let smallFiles = Self(
    name: "cat", files: tree(directories: 6, files: 50, bytes: 20 << 10),
    command: "cat */* > /tmp/$run", verification: "cksum < /tmp/$run")

  /// Reads a file of random data with read(2).
  public static func reading(mebibytes: Int) -> Self {
    Self(
      name: "dd", files: python(#"write("large", \#(mebibytes) << 20)"#),
      command: "dd if=large of=/dev/null bs=1M", verification: "cksum large")
  }

  /// Reads a file of random data through a mapping.
  public static func mapping(mebibytes: Int) -> Self {
    Self(
      name: "map", files: python(#"write("large", \#(mebibytes) << 20)"#),
      preparation: "python3 -Sc 'import mmap, zlib'",
      command: """
        python3 -ISc 'import mmap, zlib
        with open("large") as file: print(zlib.crc32(mmap.mmap(file.fileno(), 0, prot=1)))'
        """)
  }

  /// Extracts 50 files of about 9 KiB.
  public static let extraction = Self(
    name: "tar",
    preparation: """
      mkdir /tmp/$run
      seq 100000 | split -l 2000 - /tmp/$run/
      tar -C /tmp -cf /tmp/$run.tar $run
      """,
    command: "tar xf /tmp/$run.tar", verification: "cat $run/* | cksum", writes: true)

  /// Reads 32 MiB that another node has just written.
  public static let newOutput = Self(
    name: "output",
    producer: """
      python3 -Ic 'import random, sys
      sys.stdout.buffer.write(random.Random(1).randbytes(32 << 20))' > $run
      """,
    command: "dd if=$run of=/dev/null bs=1M", verification: "cksum < $run", writes: true)

  /// 10,000 files for ``DistanceTestBed/warm(_:in:)``. The command reads some of them.
  public static let warming = Self(
    name: "warm", files: tree(directories: 100, files: 100, bytes: warmingBytes / 10_000),
    command: "cat d7/* d93/* | cksum")

  /// The total size of the files of ``warming``.
  public static let warmingBytes = 10_000 * (8 << 10)

  /// Returns a script that makes files of random data, named `d0/f0` and so on.
  public static func tree(directories: Int, files: Int, bytes: Int) -> String {
    python(
      """
      for folder in range(\(directories)):
        os.mkdir(f"d{folder}")
        for n in range(\(files)): write(f"d{folder}/f{n}", \(bytes))
      """)
  }

  /// Returns a script in which `write(name, size)` makes a file that depends only on its path.
  private static func python(_ program: String) -> String {
    """
    python3 -Ic 'import os, random
    source = random.Random(os.path.basename(os.getcwd()))
    def write(name, size):
      with open(name, "wb") as file:
        for start in range(0, size, 1 << 20):
          file.write(source.randbytes(min(size - start, 1 << 20)))
    \(program)'
    """
  }
}

extension DistanceJob {
  /// Creates a job that only reads.
  public init(_ name: String, files: String, command: String) {
    self.init(name: name, files: files, command: command)
  }
}
