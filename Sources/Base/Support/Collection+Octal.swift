extension Collection<UInt8> {
  /// The bytes with each `\ooo` replaced by that byte, as in fstab(5), exports(5) and mountinfo.
  public var octalUnescaped: [UInt8] {
    var rest = self[...]
    var bytes: [UInt8] = []
    while let byte = rest.popFirst() {
      if byte == UInt8(ascii: "\\"), rest.prefix(3).count == 3,
        let code = UInt8(String(decoding: rest.prefix(3), as: UTF8.self), radix: 8)
      {
        bytes.append(code)
        rest = rest.dropFirst(3)
      } else {
        bytes.append(byte)
      }
    }
    return bytes
  }
}
