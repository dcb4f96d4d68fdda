import Glibc

/// The current name of this host as `gethostname(2)` reports it, or an empty string if it has none.
public var localHostName: String {
  var name = [CChar](repeating: 0, count: 256)
  _ = gethostname(&name, name.count - 1)
  let bytes: [UInt8] = name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }
  return String(decoding: bytes, as: UTF8.self)
}
