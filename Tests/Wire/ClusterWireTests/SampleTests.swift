import ClusterWire
import Foundation
import NFSv4
import NIOCore
import Support
import Testing
import XDR

/// Checks that the messages of released protocol versions keep their meaning.
///
/// Each line of Samples.txt has a type, a digest of the decoded values in the order of their
/// declaration, and the bytes in base64. Never change a line while its version is supported. With
/// P2PNFS_ADD_SAMPLES=1, the test appends lines for the types that have none.
@Suite struct SampleTests {
  private let types: [any XDRCodable.Type] = [
    ADMIT1args.self, ADMIT1res.self, CANCEL1args.self, DirectoryObject.self, FETCH1args.self,
    FETCH1res.self, Block1.self, GOSSIP1args.self, HANDOFF1args.self, HANDOFF1res.self,
    IDENTIFY1res.self, CLUSTER_INFO1res.self, JOIN1args.self, JOIN1res.self, KEEP1args.self,
    KEEP1res.self, LOCATE1args.self, LOCATE1res.self, Manifest1.self, PERMIT1args.self,
    PERMIT1reply.self, RELAY1args.self, REPORT1.self, REPORT1reply.self, REPORT_CORRUPT1args.self,
    STATUS1res.self, SYNC1.self, TRUST1args.self, TRUST1res.self, WITHDRAWN1args.self,
    WITHDRAWN1res.self, CB_PROXY_REVOKE4args.self, PROXY_OPEN4args.self, PROXY_OPEN4resok.self,
    PROXY_REOPEN4args.self, PROXY_REOPEN4resok.self, RelayStatement1.self, PROXY_SYNC4args.self,
    PROXY_SYNC4resok.self, REGISTER_DS4args.self,
    REGISTER_DS4resok.self, UNREGISTER_DS4args.self, Loan1.self, BORROW1args.self, BORROW1res.self,
    REVALIDATE1args.self, REVALIDATE1res.self, PROXY_DELEGATE4args.self,
    PROXY_DELEGATE4resok.self,
  ]
  private let file = URL(filePath: #filePath).deletingLastPathComponent().appending(
    path: "Samples.txt")

  /// The values at the leaves of a message, without the names of fields.
  private func leaves(of value: Any) -> [String] {
    if let buffer = value as? ByteBuffer { return buffer.readableBytesView.map { "\($0)" } }
    // A key also has a hash of its fields.
    if let key = value as? PROXY_REOPEN4args.Key {
      return leaves(of: (key.clientid, key.owner, key.handle))
    }
    let mirror = Mirror(reflecting: value)
    guard mirror.children.isEmpty else { return mirror.children.flatMap { leaves(of: $0.value) } }
    return [mirror.displayStyle == .collection ? "" : "\(value)"]
  }

  /// Returns the line for a message, or nil if it does not decode and encode to the same bytes.
  private func line(_ type: any XDRCodable.Type, _ bytes: ByteBuffer) -> String? {
    guard let value = try? type.init(xdr: bytes), value.xdr == bytes else { return nil }
    let digest = xxh3Hash64(ByteBuffer(string: leaves(of: value).joined(separator: ",")), seed: 0)
    return
      "\(type) \(String(digest, radix: 16)) \(Data(bytes.readableBytesView).base64EncodedString())"
  }

  /// Finds a message by adding one random word at a time, and taking back those that are invalid.
  private func invent(_ type: any XDRCodable.Type, seed: UInt64) -> String? {
    var random = SplitMix64(seed: seed)
    var bytes = ByteBuffer()
    for _ in 0..<2000 where bytes.readableBytes < 600 {
      let small = UInt32.random(in: 0...6, using: &random)
      bytes.writeInteger(
        [small, 1, 4, 32, 64, small << 24, small << 16].randomElement(using: &random) ?? 0)
      do {
        _ = try type.init(xdr: bytes)
        return line(type, bytes)
      } catch {
        if error != .truncated { bytes.moveWriterIndex(to: bytes.writerIndex - 4) }
      }
    }
    return nil
  }

  @Test("every sample decodes to the same values, and encodes to the same bytes")
  func samples() throws {
    var lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n").map(
      String.init)
    for type in types {
      let known = lines.filter { $0.hasPrefix("\(type) ") }
      for sample in known {
        let bytes = try #require(Data(base64Encoded: String(sample.split(separator: " ")[2])))
        #expect(line(type, ByteBuffer(bytes: bytes)) == sample)
      }
      guard known.isEmpty else { continue }
      try #require(getenv("P2PNFS_ADD_SAMPLES") != nil, "\(type) has no sample")
      // Samples that begin differently cover the arms of a union.
      let found = (0..<200).compactMap { invent(type, seed: $0) }.sorted { $0.count > $1.count }
      let arms = Dictionary(found.map { ($0.split(separator: " ")[2].prefix(6), $0) }) { first, _ in
        first
      }
      lines += arms.sorted(by: <).prefix("\(type)".hasSuffix("1res") ? 8 : 3).map(\.value)
      try (lines.joined(separator: "\n") + "\n").write(to: file, atomically: true, encoding: .utf8)
    }
  }
}
