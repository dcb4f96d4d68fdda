import Glibc
import NIOCore

extension IOError {
  /// The `strerror` text alone, such as `Connection refused`.
  public var reasonText: String { String(cString: strerror(errnoCode)) }
}
