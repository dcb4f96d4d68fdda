import BlockCache
import NIOCore
import Settings

/// A call of a client and its reply, before tshark has decoded them.
struct RPCExchange {
  static let nfsProgram: UInt64 = 100_003

  /// How much of a call is kept. That covers a large credential, two filehandles and two names.
  static let callBytes = 2048
  /// How much of a reply is kept. It is what tshark accepts in one packet, and holds about 1,400
  /// entries of a listing.
  private static let replyBytes = (256 << 10) - 256
  /// How much of a READ's reply is compressed to estimate the ratio. It is LZ4's window.
  private static let sampleBytes = 64 << 10
  /// How much of a READ's reply tshark needs.
  private static let readHeaderBytes = 512

  var client: IPAddress
  var server: IPAddress
  /// The time of the call, since 1970.
  var seconds: Double
  /// Whether the connection was opened before the capture began.
  var isOnEarlierConnection: Bool
  var call: Record
  private(set) var reply = Record()
  /// The share of the reply's size that remains after the daemons' compression.
  private(set) var compressedShare = 1.0

  /// How many bytes of the reply are needed.
  var keptReplyBytes: Int { isPlainRead ? Self.sampleBytes : Self.replyBytes }

  /// Whether the call is a READ of NFSv3, or a COMPOUND that ends with a READ or READ_PLUS, whose
  /// arguments have seven words. It only spares tshark the data: other READs are decoded too.
  private var isPlainRead: Bool {
    guard call.word(4) == 4 else { return call.word(5) == 6 }
    return [25, 68].contains(call.word(call.head.writerIndex / 4 - 8))
  }

  /// Adds the reply. File data is measured and dropped.
  mutating func complete(with record: Record) {
    reply = record
    let length = min(record.head.readableBytes, Self.sampleBytes)
    guard length > Self.readHeaderBytes, let sample = record.head.getSlice(at: 0, length: length)
    else { return }
    compressedShare = Double(StoredBlock.compressing(sample).bytes.readableBytes) / Double(length)
    guard isPlainRead else { return }
    reply.head = ByteBuffer(bytes: sample.readableBytesView.prefix(Self.readHeaderBytes))
  }
}
