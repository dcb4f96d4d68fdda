import CLinux
import Glibc

extension Exerciser {
  mutating func openFile() -> String? {
    let path = path()
    let mode = pick([O_RDWR, O_RDWR, O_RDONLY, O_WRONLY])
    let options = pick([
      0, O_CREAT, O_CREAT, O_CREAT | O_EXCL, O_CREAT | O_TRUNC, O_CREAT | O_APPEND, O_TRUNC,
    ])
    // The result of O_TRUNC is unspecified unless the file is opened for writing.
    var flags = mode | (mode == O_RDONLY ? options & ~(O_TRUNC | O_APPEND) : options) | O_NONBLOCK
    // An NFS client does not send a truncation that leaves the size unchanged, so the mtime would
    // differ between the two sides.
    var status = stat()
    if lstat(trusted + "/" + path, &status) == 0, status.st_size == 0 { flags &= ~O_TRUNC }
    let bits = mode_t(pick([0o644, 0o600, 0o666, 0o755]))
    var descriptors: [Int32] = []
    let how = "\(String(flags, radix: 8)) \(String(bits, radix: 8))"
    let difference = both("open \(path) flags \(how)") { root in
      let descriptor = Glibc.open(root + "/" + path, flags | O_NOFOLLOW, bits)
      let outcome = Outcome(min(descriptor, 0))
      descriptors.append(descriptor)
      return outcome
    }
    guard descriptors.count == 2, descriptors[0] >= 0, descriptors[1] >= 0 else {
      for descriptor in descriptors where descriptor >= 0 { Glibc.close(descriptor) }
      return difference
    }
    guard fstat(descriptors[1], &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
      for descriptor in descriptors { Glibc.close(descriptor) }
      return difference
    }
    keep(OpenFile(name: path, tested: descriptors[0], trusted: descriptors[1], mode: mode))
    return difference
  }

  mutating func changeContent() -> String? {
    let index = number(open.count)
    let file = open[index]
    let (offset, count) = (offset(), 1 + number(pick([10, 5_000, 40_000])))
    switch number(16) {
    case 0, 1, 2:
      let bytes = data(count)
      return both("pwrite \(count) at \(offset)", with: file) {
        Outcome(pwrite($0, bytes, count, offset))
      }
    case 3:
      let bytes = data(count)
      return both("write \(count)", with: file) { Outcome(write($0, bytes, count)) }
    case 4, 5, 6: return read(file, offset, count)
    case 7:
      var status = stat()
      guard fstat(file.trusted, &status) == 0, status.st_size != offset else { return nil }
      return both("ftruncate to \(offset)", with: file) { Outcome(ftruncate($0, offset)) }
    case 8: return both("fsync", with: file) { Outcome(fsync($0)) }
    case 9, 10:
      // File systems differ in whether these operations update the mtime.
      defer { for descriptor in [file.tested, file.trusted] { futimens(descriptor, nil) } }
      return number(2) == 0 ? changeMapped(file, count) : changeSpace(file, offset, count)
    case 11: return copy(from: file, to: pick(open), offset, count)
    case 12: return lock(file, offset, count)
    case 13: return both("size", with: file) { Outcome(lseek($0, 0, SEEK_END)) }
    default:
      close(at: index)
      return nil
    }
  }

  private mutating func read(_ file: OpenFile, _ offset: Int, _ count: Int) -> String? {
    both("pread \(count) at \(offset)", with: file) { descriptor in
      var buffer = [UInt8](repeating: 0, count: count)
      let read = pread(descriptor, &buffer, count, offset)
      return Outcome(read, bytes: Array(buffer.prefix(max(0, read))))
    }
  }

  /// Modifies the start of the file through a memory mapping.
  private mutating func changeMapped(_ file: OpenFile, _ count: Int) -> String? {
    guard file.mode == O_RDWR else { return nil }
    let bytes = data(min(count, 4096))
    return both("mmap", with: file) { descriptor in
      var status = stat()
      guard fstat(descriptor, &status) == 0 else { return Outcome(-1) }
      let length = min(Int(status.st_size), bytes.count)
      guard length > 0 else { return Outcome(0) }
      guard
        let memory = mmap(nil, length, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0),
        memory != MAP_FAILED
      else { return Outcome(-1) }
      let before = Array(UnsafeRawBufferPointer(start: memory, count: length))
      memory.copyMemory(from: bytes, byteCount: length)
      let synchronized = msync(memory, length, MS_SYNC)
      munmap(memory, length)
      return Outcome(synchronized, bytes: before)
    }
  }

  private mutating func changeSpace(_ file: OpenFile, _ offset: Int, _ count: Int) -> String? {
    // FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE
    let mode: Int32 = pick([0, 3])
    return both("fallocate \(mode) \(count) at \(offset)", with: file) {
      Outcome(kernel: clinux_fallocate($0, mode, Int64(offset), Int64(count)))
    }
  }

  private mutating func copy(
    from file: OpenFile, to target: OpenFile, _ offset: Int, _ count: Int
  ) -> String? {
    // If both names refer to the same file, the ranges might overlap.
    var (from, to) = (stat(), stat())
    guard fstat(file.trusted, &from) == 0, fstat(target.trusted, &to) == 0,
      from.st_ino != to.st_ino
    else { return nil }
    // An NFS client writes back only the range to be copied. If that range is a hole, the server
    // does not know the file's new size yet.
    fsync(file.tested)
    func copied(_ source: Int32, _ destination: Int32) -> Outcome {
      var done = 0
      while done < count {
        let copied = clinux_copy_range(
          source, Int64(offset + done), destination, Int64(offset / 2 + done), count - done)
        if copied < 0, done == 0 { return Outcome(kernel: copied) }
        if copied <= 0 { break }
        done += copied
      }
      return Outcome(done)
    }
    return compare(
      "copy \(count) at \(offset) of \(file.name) to \(target.name)",
      copied(file.tested, target.tested), copied(file.trusted, target.trusted))
  }

  /// Sets or clears a lock. Locks of one process never conflict, and closing the file releases
  /// them.
  private mutating func lock(_ file: OpenFile, _ offset: Int, _ count: Int) -> String? {
    let type = pick([F_RDLCK, F_WRLCK, F_UNLCK])
    return both("lock \(type) \(count) at \(offset)", with: file) { descriptor in
      var lock = flock()
      lock.l_type = Int16(type)
      lock.l_whence = Int16(SEEK_SET)
      lock.l_start = offset
      lock.l_len = count
      return Outcome(fcntl(descriptor, F_SETLK, &lock))
    }
  }
}
