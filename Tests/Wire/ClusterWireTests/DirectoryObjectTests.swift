import ClusterWire
import NFSv4
import Support
import TestWire
import Testing

@Suite struct DirectoryObjectTests {
  @Test("a directory object matches the protocol's XDR definition")
  func directory() {
    let attributes = Fattr4(attrmask: Bitmap4(2), attrVals: bytes([5]))
    var entry = DirectoryObject.Entry(
      name: [0x61], cookie: 3, handle: NfsFh4(bytes([9])), attributes: attributes)
    let own = entry
    entry.flags = [.stable, .cacheable]
    entry.target = [0x62]
    entry.member = .init(position: 3, files: 2..<6, offset: 17, byteCount: 18)
    var permissions = DirectoryObject.Class(id: 4)
    permissions.isWritable = true
    permissions.access = 0x21
    permissions.acl = attributes
    permissions.pack = .init(high: 6, low: 7)
    var object = DirectoryObject(directory: own, class: permissions)
    object.region = 11
    object.entries = [entry]
    object.pages = [12]
    object.index = [13]
    object.revalidateSeconds = 14
    let name: [UInt32] = [1, 0x6100_0000, 0, 3, 4, 9]
    let words: [[UInt32]] = [
      [11], [1, 0, 4, 2, 0x21, 1, 2, 4, 5, 0, 6, 7], name, [0, 0, 1, 2, 4, 5, 0, 0], [1], name,
      [5, 0, 1, 2, 4, 5, 1, 0x6200_0000], [1, 3, 0x2_0004, 17, 18], [1, 0, 12], [1, 0, 13],
      [1, 14],
    ]
    expectWire(object, Array(words.joined()))
  }

  @Test("the bundles of a pack are different files to a cache, and are withdrawn together")
  func bundles() {
    let ids = [0..<1, 1..<2, 0..<2].map { (files: Range<UInt16>) in
      let name = ObjectName(
        files: files, of: .init(high: 1, low: 2), directory: NfsFh4(bytes([2, 3])), part: 0)
      return FileVersion(handle: ObjectID.named(name).wire, change: name.low, blockBytes: 4096).file
    }
    #expect(Set(ids).count == 3 && Set(ids.map { [$0.high, UInt64($0.export)] }).count == 1)
  }

  @Test("ADMIT matches the protocol's XDR definition")
  func admit() {
    let (object, directory) = (NfsFh4(bytes([9])), NfsFh4(bytes([8])))
    expectWire(
      ADMIT1args(object: object, directory: directory, permissionClass: 7), [4, 9, 4, 8, 0, 7])
    expectWire(ADMIT1res(.granted, permissionClass: 7, access: .LOOKUP), [3, 0, 7, 2])
  }

  @Test("an object's name survives the block exchange, and no filehandle is taken for one")
  func names() {
    let directory = NfsFh4(bytes([0x0201_0000, 0x0007_0102, 3]))
    for kind in [ObjectName.Kind.directory, .bundle] {
      let name = ObjectName(kind, directory: directory, part: 5, high: .max, low: 4)
      #expect(ObjectID(wire: ObjectID.named(name).wire, change: 4) == .named(name))
    }
    #expect(ObjectID(wire: directory.bytes, change: 4) == .file(directory))
  }
}
