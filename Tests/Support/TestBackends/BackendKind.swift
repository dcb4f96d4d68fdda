import Exports
import NFSv4
import Testing

@testable import ScriptedFilers

/// The kinds of storage that the MDS can export.
enum BackendKind: CaseIterable, CustomTestStringConvertible {
  case localDisk, nfsv4, nfsv3
  /// NFSv4.1 with the longest handles, five operations in a COMPOUND, short transfers of 64 KiB, no
  /// anonymous stateid, no ACLs, and timestamps in whole seconds.
  case limitedNFSv4
  /// NFSv3 with the longest handles, no optional results, no READDIRPLUS, short transfers of
  /// 64 KiB, no ACLs, and timestamps in whole seconds.
  case limitedNFSv3

  static let filers = allCases.filter { $0 != .localDisk }

  var testDescription: String { "\(self)" }

  /// Runs a test with an empty export of this kind, on a thread that may block.
  func run(_ body: @Sendable (BackendFixture) throws -> Void) async throws {
    @Sendable func run(on filer: (any ScriptedFiler)?) throws {
      let isLimited = self == .limitedNFSv4 || self == .limitedNFSv3
      filer?.withTree {
        $0.handleBytes = isLimited ? NFS4.FHSIZE : 24
        $0.clock = isLimited ? .wholeSeconds : .nanoseconds
      }
      let fixture = try BackendFixture(filer)
      defer { fixture.stop() }
      try body(fixture)
    }
    let hosts = ["127.0.0.1", "127.0.0.2"]
    switch self {
    case .localDisk: try await onOwnThread { Result { try run(on: nil) } }.get()
    case .nfsv4, .limitedNFSv4:
      try await ScriptedNFSv4Filer.run(on: hosts) { filer in
        filer.with {
          $0.transferBytes = 64 << 10
          guard self == .limitedNFSv4 else { return }
          $0.minorversion = 1
          $0.operationLimit = 5
          $0.shortBytes = 30_000
          $0.refusesAnonymous = true
          $0.hasACLs = false
        }
        try run(on: filer)
      }
    case .nfsv3, .limitedNFSv3:
      try await ScriptedNFSv3Filer.run(on: hosts) { filer in
        filer.with {
          $0.transferBytes = 64 << 10
          guard self == .limitedNFSv3 else { return }
          $0.omitsOptionalResults = true
          $0.shortBytes = 30_000
          $0.missingPrograms = [100_227]
        }
        try run(on: filer)
      }
    }
  }
}
