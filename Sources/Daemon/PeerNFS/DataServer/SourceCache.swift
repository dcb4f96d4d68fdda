import Coherence
import Glibc
import NFSv4
import NIOCore
import Support

/// A per-event-loop cache of `ReadSource`s, keyed by the raw request bytes. It lets a READ that
/// resembles an earlier one find its file without decoding and hashing.
///
/// Every entry becomes invalid when `DataServer.generation` changes, and the lease is checked on
/// every use.
///
/// It is `@unchecked Sendable` because only one thread accesses it.
final class SourceCache: @unchecked Sendable {
  /// A cached source. It is a class because copying a struct would retain every field per READ.
  final class Entry {
    let sessionid: Sessionid4
    let stateid: StateidOther
    /// The credential body followed by the filehandle.
    let names: [UInt8]
    let generation: UInt64
    let source: ReadSource
    /// The file of `source`.
    let file: BlockFile
    /// See `GrantKey.isPrivileged`.
    let isPrivileged: Bool
    let address: HostAddress
    /// The fingerprint of a request of `argumentBytes` bytes; see `SessionService.fingerprint`.
    let fingerprint: UInt64
    let argumentBytes: Int

    init(
      _ frame: ReadFrame, in record: UnsafeRawBufferPointer, generation: UInt64,
      source: ReadSource, file: BlockFile, isPrivileged: Bool, address: HostAddress,
      fingerprint: UInt64
    ) {
      sessionid = frame.sequence.sessionid
      stateid = frame.read.stateid.other
      names = Array(record[frame.credential]) + Array(record[frame.handle])
      self.generation = generation
      self.source = source
      self.fingerprint = fingerprint
      self.file = file
      self.isPrivileged = isPrivileged
      self.address = address
      argumentBytes = frame.argumentBytes
    }

    /// Whether the entry is current and matches the session, stateid, credential and filehandle.
    func isFor(_ frame: ReadFrame, in record: UnsafeRawBufferPointer, generation: UInt64) -> Bool {
      guard self.generation == generation, sessionid == frame.sequence.sessionid,
        stateid == frame.read.stateid.other, argumentBytes == frame.argumentBytes,
        names.count == frame.credential.count + frame.handle.count
      else { return false }
      return names.withUnsafeBytes { names in
        guard let names = names.baseAddress, let record = record.baseAddress else { return false }
        let credentialBytes = frame.credential.count
        return memcmp(names, record + frame.credential.lowerBound, credentialBytes) == 0
          && memcmp(
            names + credentialBytes, record + frame.handle.lowerBound, frame.handle.count) == 0
      }
    }
  }

  private static let size = 64
  private var entries = [Entry?](repeating: nil, count: size)

  private static func slot(_ frame: ReadFrame) -> Int {
    Int(
      truncatingIfNeeded: (frame.sequence.sessionid.low ^ UInt64(frame.read.stateid.other.low))
        % UInt64(size))
  }

  /// Returns the valid entry for this READ, if there is one.
  func entry(
    for frame: ReadFrame, in record: UnsafeRawBufferPointer, generation: UInt64
  ) -> Entry? {
    guard let entry = entries[Self.slot(frame)],
      entry.isFor(frame, in: record, generation: generation)
    else { return nil }
    return entry
  }

  func remember(_ entry: Entry, for frame: ReadFrame) { entries[Self.slot(frame)] = entry }
}
