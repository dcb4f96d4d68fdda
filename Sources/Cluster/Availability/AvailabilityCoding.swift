import Support

typealias AvailabilityReader = ByteReader<AvailabilityError>

extension AvailabilityError: ByteReaderError {}

extension ByteReader<AvailabilityError> {
  /// Creates a reader of a message that must not exceed `limitBytes`.
  init(_ message: [UInt8], limitBytes: Int) throws(AvailabilityError) {
    guard message.count <= limitBytes else { throw .tooLong }
    self.init(message)
  }

  /// Reads a block index.
  mutating func index() throws(AvailabilityError) -> UInt32 {
    guard let index = UInt32(exactly: try varint()) else { throw .outOfRange }
    return index
  }

  /// Reads an element count. It must not exceed the number of elements of at least `elementBytes`
  /// that the remaining input can hold.
  mutating func count(elementBytes: Int) throws(AvailabilityError) -> Int {
    let count = try varint()
    guard count <= remaining / elementBytes else { throw .truncated }
    return Int(count)
  }

  mutating func version() throws(AvailabilityError) -> FileVersion {
    let file = FileID(high: try uint64(), low: try uint64())
    return FileVersion(file: file, change: try uint64())
  }

  mutating func key() throws(AvailabilityError) -> BlockKey {
    BlockKey(version: try version(), index: try index())
  }

  mutating func summary() throws(AvailabilityError) -> AvailabilitySummary {
    AvailabilitySummary(generation: try uint64(), sequence: try uint64(), digest: try uint64())
  }
}

extension ByteWriter {
  /// The encoded size of a `FileVersion`.
  static let versionBytes = 24

  mutating func version(_ version: FileVersion) {
    for word in [version.file.high, version.file.low, version.change] { uint64(word) }
  }

  mutating func key(_ key: BlockKey) {
    version(key.version)
    varint(UInt64(key.index))
  }

  mutating func summary(_ summary: AvailabilitySummary) {
    for word in [summary.generation, summary.sequence, summary.digest] { uint64(word) }
  }
}
