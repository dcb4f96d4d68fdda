import NIOCore

/// Has tshark decode a batch of exchanges.
///
/// Each message becomes one packet of a synthetic capture, and each reply follows its call. A line
/// of tshark's output then describes exactly one message, and a new process for each batch bounds
/// its memory.
struct Dissector {
  /// The decoded calls, and the load of the exchanges that are not among them.
  struct Result {
    var calls: [Call] = []
    var unreadable = Load()
    /// The calls with Kerberos's privacy service.
    var encrypted = Load()
    var partlyDecodedReplies = 0
    var cutListings = 0
  }

  /// The limits of a batch. A larger one saves starts of tshark, and needs more memory in it.
  private static let countLimit = 20_000
  private static let sizeLimitBytes = 8 << 20
  private static let outputLimitBytes = 128 << 20

  private static let arguments =
    ["-n", "-Q", "-r", "-", "-T", "fields", "-E", "aggregator=|"]
    + ["desegment_tcp_streams", "analyze_sequence_numbers", "calculate_timestamps"].flatMap {
      ["-o", "tcp.\($0):false"]
    } + DissectedMessage.Field.allCases.flatMap { ["-e", $0.name] }

  private var exchanges: [RPCExchange] = []
  private var byteCount = 0

  var isEmpty: Bool { exchanges.isEmpty }
  var isFull: Bool { exchanges.count >= Self.countLimit || byteCount >= Self.sizeLimitBytes }

  mutating func add(_ exchange: RPCExchange) {
    exchanges.append(exchange)
    byteCount += exchange.call.head.readableBytes + exchange.reply.head.readableBytes
  }

  /// Runs tshark.
  func run() async throws(AssessmentError) -> Result {
    let output = try await Wireshark.output(
      of: "tshark", Self.arguments, input: capture(), limitBytes: Self.outputLimitBytes)
    var messages = [DissectedMessage?](repeating: nil, count: 2 * exchanges.count)
    for line in output.split(separator: UInt8(ascii: "\n")) {
      guard let message = DissectedMessage(line), let number = message.number(.frame),
        number >= 1, number <= messages.count
      else { continue }
      messages[Int(number) - 1] = message
    }
    var result = Result()
    for (index, exchange) in exchanges.enumerated() {
      let load = Load(bytes: exchange.call.byteCount + exchange.reply.byteCount, requests: 1)
      guard let call = messages[2 * index], let reply = messages[2 * index + 1] else {
        result.unreadable += load
        continue
      }
      if let decoded = Call(exchange, call, reply) {
        result.calls.append(decoded)
        let isComplete = exchange.reply.head.readableBytes + 4 >= exchange.reply.byteCount
        if isComplete, reply.lacksOperations { result.partlyDecodedReplies += 1 }
        if !isComplete, decoded.kind == .list { result.cutListings += 1 }
      } else if call.isEncrypted {
        result.encrypted += load
      } else {
        result.unreadable += load
      }
    }
    return result
  }

  /// Returns the batch in the pcap format, as raw IPv4 packets of one connection.
  private func capture() -> [UInt8] {
    var file = ByteBuffer()
    file.writeMultipleIntegers(
      0xa1b2_c3d4 as UInt32, 2 as UInt16, 4 as UInt16, 0 as UInt64, 256 << 10 as UInt32,
      101 as UInt32)
    for (xid, exchange) in zip(UInt32(1)..., exchanges) {
      Self.write(exchange.call, xid: xid, from: 1023, to: 2049, in: &file)
      Self.write(exchange.reply, xid: xid, from: 2049, to: 1023, in: &file)
    }
    return Array(buffer: file)
  }

  /// Appends a message as a packet that is truncated after the bytes that were kept.
  private static func write(
    _ record: Record, xid: UInt32, from source: UInt16, to destination: UInt16,
    in file: inout ByteBuffer
  ) {
    let headerBytes: UInt32 = 44
    let keptBytes = UInt32(record.head.readableBytes)
    let fullBytes = max(keptBytes, UInt32(min(record.byteCount - 4, (4 << 20) - 1024)))
    file.writeMultipleIntegers(0 as UInt64, headerBytes + keptBytes, headerBytes + fullBytes)
    // The length 0 stands for an offloaded segment, which may exceed 64 KiB. The port numbers
    // double as IP addresses.
    file.writeMultipleIntegers(
      0x4500_0000_0000_0000 as UInt64, 0x4006_0000 as UInt32, UInt32(source), UInt32(destination))
    file.writeMultipleIntegers(source, destination, 0 as UInt64, 0x5018_ffff_0000_0000 as UInt64)
    file.writeMultipleIntegers(0x8000_0000 | fullBytes, xid)
    file.writeBytes(record.head.readableBytesView.dropFirst(4))
  }
}
