import Crypto
import Foundation
import GRDB
import NFSv4
import NIOCore
import Telemetry
import TestSupport
import Testing

@testable import Exports
@testable import LocalDisk

/// What clients and the state directory keep across an upgrade. Never change a released sample.
@Suite struct StoredSampleTests {
  private let directory = TemporaryDirectory()
  private let file = FileIdentity(mountID: 1, inode: 9, birthSeconds: 2, birthNanoseconds: 3)

  @Test("filehandles of version 2 keep their bytes")
  func filehandles() throws {
    let samples: [Filehandle.Body: String] = [
      .pseudo(fileid: 9): "AgAAAAAHAAAAAQAAAAQAAAAAAAAACbKjeYZTS5AI7jXdYDLq56s=",
      .kernel(type: 1, bytes: [8, 9]): "AgEAAAAHAAAAAQAAAAQAAAABCAlB/WkVWJyhOKrxmHOMdgdp",
      .indexed(file): "AgIAAAAHAAAAAQAAAAQAAAAAAAAACQAAAAAAAAACAAAAA2b5Nd9YgyW6z+ntlzVbwUY=",
      .exportRoot: "AgMAAAAHAAAAAQAAAARupvn3QM1zWOlThwUisjCk",
      .filer(NfsFh4(ByteBuffer(bytes: [8, 9]))): "AgMAAAAHAAAAAQAAAAQICZpe9SpYpHIV9uTQwAWViWs=",
      .filerDigest(high: 8, low: 9):
        "AgIAAAAHAAAAAQAAAAQAAAAAAAAACAAAAAAAAAAJB0BL4+TZwB3CLgp+lKoa6Q==",
    ]
    let hmac = HMAC<SHA256>(key: SymmetricKey(data: [UInt8](repeating: 1, count: 32)))
    for (body, text) in samples {
      let sample = NfsFh4(ByteBuffer(bytes: try #require(Data(base64Encoded: text))))
      var handle = Filehandle(exportID: 7, generation: 5, mountID: 1, body: body)
      handle.incarnation = 4
      #expect(handle.encoded(with: hmac) == sample)
      #expect(try Filehandle(sample, hmac: hmac, generation: 5) == handle)
    }
  }

  @Test("the filehandle index of the first format is read")
  func index() throws {
    let path = directory.path + "/filehandles.sqlite"
    let sample = """
      CREATE TABLE name (
        export, mount, inode, seconds, nanoseconds,
        parentMount, parentInode, parentSeconds, parentNanoseconds, name, seen);
      INSERT INTO name VALUES (7, 1, 9, 2, 3, 1, 8, 4, 5, x'61', 1.5);
      """
    try DatabaseQueue(path: path).write { try $0.execute(sql: sample) }
    let parent = FileIdentity(mountID: 1, inode: 8, birthSeconds: 4, birthNanoseconds: 5)
    let location = PathIndex(path: path, logger: quiet).location(of: file, exportID: 7)
    #expect(location == PathIndex.Location(parent: parent, name: [0x61]))
  }

  @Test("the list of locked files of the first format is read")
  func lockedFiles() throws {
    let store = DirectoryStateStore(directory: directory.path)
    let sample = #"[[2,1],{"seconds":3,"nanoseconds":4,"size":5}]"#
    try store.replace("locked-files", with: Array(sample.utf8))
    let locks = try RemoteLocks(store: store, problems: ProblemTracker(logger: quiet))
    #expect(locks.awaitsReclaims(NfsFh4(ByteBuffer(bytes: [2, 1]))))
  }
}
