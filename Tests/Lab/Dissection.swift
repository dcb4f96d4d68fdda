import Foundation

/// The result of decoding a capture with tshark, including anything that it could not decode.
public struct Dissection: Sendable {
  /// A line of tshark output that reports a decoding problem.
  public struct Complaint: Sendable, CustomStringConvertible {
    public var frame: Int
    public var text: String

    public var description: String { "frame \(frame): \(text)" }
  }

  /// The number of packets in the capture.
  public var packetCount = 0

  /// The number of RPC calls and replies.
  public var messageCount = 0

  /// The number of occurrences of each NFSv4 operation, by operation number.
  public var operationCounts: [Int: Int] = [:]

  /// The first 100 malformed packets and unknown fields.
  public var complaints: [Complaint] = []

  static func of(_ path: String, ports: [UInt16], within limit: Duration) async throws -> Self {
    // A client's reserved port may be registered to another protocol, which tshark would try first.
    var arguments = ["tshark", "-n", "-r", path, "-d", "tcp.port==1-1023,rpc"]
    for port in ports where port > 1023 { arguments += ["-d", "tcp.port==\(port),rpc"] }

    var dissection = Dissection()
    let table = try await ChildProcess.check(
      arguments + [
        "-Y", "!(\(Capture.marker))", "-T", "fields", "-e", "frame.number", "-e", "rpc.msgtyp",
        "-e", "nfs.opcode",
      ], within: limit)
    for line in table.split(separator: "\n") {
      let columns = line.split(separator: "\t", omittingEmptySubsequences: false)
      dissection.packetCount += 1
      guard columns.count == 3 else { continue }
      dissection.messageCount += columns[1].split(separator: ",").count
      for operation in columns[2].split(separator: ",").compactMap({ Int($0) }) {
        dissection.operationCounts[operation, default: 0] += 1
      }
    }

    // The full text is several times the size of the capture, so filter it in the pipeline.
    let script = #"""
      "$@" -V -Y 'rpc || _ws.malformed' |
        grep -aE '^Frame [0-9]+:|[Uu]nknown|Malformed Packet|Unreassembled|Expert Info .Error' |
        grep -av 'Name: Unknown' |
        awk '/^Frame [0-9]+:/ { frame = $2; next } n++ < 100 { print frame, $0 }'
      """#
    let text = try await ChildProcess.check(["sh", "-c", script, "sh"] + arguments, within: limit)
    for line in text.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 1)
      guard parts.count == 2, let frame = Int(parts[0]) else { continue }
      dissection.complaints.append(
        Complaint(frame: frame, text: parts[1].trimmingCharacters(in: .whitespaces)))
    }
    return dissection
  }
}
