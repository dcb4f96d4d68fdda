import CLinux
import Glibc
import NIOPosix

/// Writes reply buffers to a socket. Ordinary memory is copied. `ZeroCopyPages` are sent without a
/// copy through a pipe (vmsplice(2), splice(2)), or are copied if no pipe is available.
///
/// Each instance is confined to one thread, which justifies `@unchecked Sendable`.
final class SocketSender: @unchecked Sendable {
  private static let ofThread = ThreadSpecificVariable<SocketSender>()
  /// The number of runs that are copied after zero-copy has failed, before it is tried again.
  private static let pauseCount = 1000
  /// The pipe, which is empty between calls.
  private var pipe: Pipe?
  private(set) var pausedCount = 0

  /// The calling thread's instance.
  static var here: SocketSender { ofThread.value(making: SocketSender.init) }

  /// Sends without blocking.
  /// - Returns: the number of bytes written, or a negative errno if none were.
  func send(_ pieces: UnsafeBufferPointer<iovec>, to socket: CInt) -> Int {
    var rest = pieces[...]
    var sentBytes = 0
    while !rest.isEmpty {
      let (run, isZeroCopy) = Self.takeRun(&rest)
      let byteCount = run.reduce(0) { $0 + $1.iov_len }
      let more: CInt = rest.isEmpty ? 0 : 1
      let count =
        (isZeroCopy ? spliceToSocket(run, byteCount, to: socket, more: more) : nil)
        ?? clinux_send(socket, run.baseAddress, run.count, more)
      guard count >= 0 else { return sentBytes > 0 ? sentBytes : count }
      sentBytes += count
      if count < byteCount { break }
    }
    return sentBytes
  }

  /// Removes the leading buffers that are sent by the same method. A zero-copy run is limited to
  /// the pipe's capacity.
  private static func takeRun(
    _ rest: inout Slice<UnsafeBufferPointer<iovec>>
  ) -> (run: UnsafeBufferPointer<iovec>, isZeroCopy: Bool) {
    let isZeroCopy = rest.first.map(ZeroCopyPages.wantsZeroCopy) ?? false
    var spannedBytes = 0
    let run = rest.prefix { piece in
      if isZeroCopy { spannedBytes += ZeroCopyPages.spannedBytes(piece) }
      return ZeroCopyPages.wantsZeroCopy(piece) == isZeroCopy && spannedBytes <= Pipe.limitBytes
    }
    rest = rest[run.endIndex...]
    return (UnsafeBufferPointer(rebasing: run), isZeroCopy)
  }

  /// - Returns: as for `send`, or nil if zero-copy is unavailable and nothing was sent.
  private func spliceToSocket(
    _ run: UnsafeBufferPointer<iovec>, _ byteCount: Int, to socket: CInt, more: CInt
  ) -> Int? {
    guard pausedCount == 0 else {
      pausedCount -= 1
      return nil
    }
    // Keep the pipe only if it is drained, or its remaining bytes would go to another connection.
    if let pipe = pipe.take() ?? Pipe(),
      clinux_vmsplice(pipe.writing, run.baseAddress, run.count) == byteCount
    {
      let count = withExtendedLifetime(pipe) {
        clinux_splice(socket, pipe.reading, byteCount, more)
      }
      if count == byteCount { self.pipe = pipe }
      if count != -Int(EINVAL), count != -Int(EPERM), count != -Int(ENOSYS) { return count }
    }
    pausedCount = Self.pauseCount
    return nil
  }

  private final class Pipe {
    /// The default maximum pipe size for an unprivileged process.
    static let limitBytes = ZeroCopyPages.limitBytes
    let reading: CInt
    let writing: CInt

    init?() {
      var ends: [CInt] = [-1, -1]
      guard clinux_pipe2(&ends, O_CLOEXEC | O_NONBLOCK) == 0 else { return nil }
      reading = ends[0]
      writing = ends[1]
      guard clinux_resize_pipe(writing, Self.limitBytes) >= Self.limitBytes else { return nil }
    }

    deinit {
      close(reading)
      close(writing)
    }
  }
}
