import Glibc

/// Datagrams on a Unix socket that carry at most one file descriptor (SCM_RIGHTS).
public enum DescriptorMessage {
  /// A control message with room for one descriptor.
  private struct Control {
    var header = cmsghdr()
    var descriptor: Int32 = -1
    var padding: Int32 = 0

    static let length = MemoryLayout<cmsghdr>.size + MemoryLayout<Int32>.size
  }

  /// Sends `bytes`, and a duplicate of `descriptor`, on a connected socket.
  /// - Returns: whether the datagram was sent.
  @discardableResult
  public static func send(_ bytes: [UInt8], descriptor: Int32?, on socket: Int32) -> Bool {
    var bytes = bytes
    var control = Control()
    control.header.cmsg_len = Control.length
    control.header.cmsg_level = SOL_SOCKET
    control.header.cmsg_type = Int32(SCM_RIGHTS)
    control.descriptor = descriptor ?? -1
    return transfer(&bytes, &control) { message in
      if descriptor == nil {
        message.msg_control = nil
        message.msg_controllen = 0
      }
      return sendmsg(socket, &message, Int32(MSG_NOSIGNAL))
    } >= 0
  }

  /// Receives a datagram without waiting, and discards its bytes.
  /// - Returns: nil if there is none; otherwise its descriptor, or -1 if it has none.
  static func receive(on socket: Int32) -> Int32? {
    var bytes = [UInt8(0)]
    var control = Control()
    let flags = Int32(MSG_DONTWAIT) | Int32(MSG_CMSG_CLOEXEC)
    return transfer(&bytes, &control) { recvmsg(socket, &$0, flags) } > 0 ? control.descriptor : nil
  }

  private static func transfer(
    _ bytes: inout [UInt8], _ control: inout Control, _ call: (inout msghdr) -> Int
  ) -> Int {
    bytes.withUnsafeMutableBytes { bytes in
      var vector = iovec(iov_base: bytes.baseAddress, iov_len: bytes.count)
      return withUnsafeMutablePointer(to: &vector) { vector in
        withUnsafeMutableBytes(of: &control) { control in
          var message = msghdr()
          message.msg_iov = vector
          message.msg_iovlen = 1
          message.msg_control = control.baseAddress
          message.msg_controllen = control.count
          return call(&message)
        }
      }
    }
  }
}
