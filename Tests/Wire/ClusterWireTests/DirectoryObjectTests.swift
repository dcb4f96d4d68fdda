import ClusterWire
import NFSv4
import TestWire
import Testing

@Suite struct DirectoryObjectTests {
  @Test("a directory object matches the protocol's XDR definition")
  func directory() {
    let attributes = Fattr4(attrmask: Bitmap4(2), attrVals: bytes([5]))
    var entry = DirectoryObject.Entry(
      name: [0x61], cookie: 3, handle: NfsFh4(bytes([9])), attributes: attributes)
    (entry.flags, entry.access, entry.target) = ([.stable, .cacheable], 0x21, [0x62])
    (entry.bundle, entry.offset) = (0, 17)
    let bundle = DirectoryObject.Bundle(high: 6, low: 7, byteCount: 8)
    let words: [[UInt32]] = [
      [1, 2, 4, 5], [1, 0, 6, 0, 7, 8], [1, 1, 0x6100_0000, 0, 3, 4, 9, 5, 0x21], [1, 2, 4, 5],
      [1, 0x6200_0000, 0, 17],
    ]
    expectWire(
      DirectoryObject(attributes: attributes, bundles: [bundle], entries: [entry]),
      Array(words.joined()))
  }

  @Test("an object's name survives the block exchange, and no filehandle is taken for one")
  func names() {
    let directory = NfsFh4(bytes([0x0201_0000, 0x0007_0102, 3]))
    for kind in [ObjectName.Kind.directory, .bundle] {
      let name = ObjectName(kind, directory: directory, high: .max, low: 4)
      #expect(ObjectName(handle: name.handle.bytes, change: 4) == name)
    }
    #expect(ObjectName(handle: directory.bytes, change: 4) == nil)
  }
}
