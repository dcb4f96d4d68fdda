import ClusterWire
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Testing
import XDR

@Suite struct ListedFileTests {
  private let handle = NfsFh4(ByteBuffer(string: "thirteen byte"))
  private var source: ObjectName { ObjectName(.directory, directory: handle, high: 1, low: 0) }

  @Test("a peer encodes any attributes as the MDS does", arguments: 1...5)
  func attributes(seed: UInt64) throws {
    var random = SplitMix64(seed: seed)
    func mask() -> Bitmap4 {
      Bitmap4(.random(in: 0...(.max), using: &random), .random(in: 0...(.max), using: &random))
    }
    var all = FileAttributes()
    all.type = .NF4REG
    all.change = 2
    all.size = 3
    all.fsid = Fsid4(major: 4, minor: 5)
    all.fileid = 6
    all.mode = 7
    all.numlinks = 8
    all.owner = .name(Array("operator@example.org".utf8.prefix(Int(seed) + 8)))
    all.ownerGroup = .id(UInt32(seed) * 333)
    all.spaceUsed = 9
    all.timeAccess = Nfstime4(seconds: 10, nseconds: 11)
    all.timeModify = Nfstime4(seconds: 12, nseconds: 13)
    all.mountedOnFileid = 14
    for _ in 0..<200 {
      let stored = Fattr4(all, mask: mask())
      let entry = DirectoryObject.Entry(name: [1], cookie: 3, handle: handle, attributes: stored)
      let file = try #require(ListedFile(entry, .init(.init(id: 1)), in: source))
      var known = try FileAttributes(decoding: stored)
      known.filehandle = handle
      known.rdattrError = .NFS4_OK
      let wanted = mask()
      var encoder = XDREncoder()
      file.encodeAttributes(wanted, to: &encoder)
      let encoded = encoder.finishContiguous()
      #expect(encoded == Fattr4(known, mask: wanted).xdr)
    }
  }

  @Test("names with the same fingerprint are told apart")
  func collision() throws {
    var seen: [UInt32: [UInt8]] = [:]
    let names = try #require(
      (0..<1_000_000).lazy.compactMap { number in
        let name = Array("\(number)".utf8)
        let other = seen.updateValue(name, forKey: DirectoryObject.fingerprint(of: name))
        return other.map { [$0, name] }
      }.first { _ in true })
    let entries = names.map {
      DirectoryObject.Entry(name: $0, cookie: 3, handle: handle, attributes: Fattr4())
    }
    for count in 1...2 {
      var object = DirectoryObject(directory: entries[0], class: .init(id: 1))
      object.entries = Array(entries.prefix(count))
      let directory = try #require(Directory(object, named: source))
      let found = names.map {
        directory.entry(named: $0, fingerprint: DirectoryObject.fingerprint(of: $0))?.name
      }
      #expect(found == [names[0], count == 2 ? names[1] : nil])
    }
  }
}
