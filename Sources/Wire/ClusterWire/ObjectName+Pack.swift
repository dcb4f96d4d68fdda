import NFSv4

extension ObjectName {
  /// Names the bundle of some files of a pack. All bundles of a pack differ only in `low`.
  public init(
    files: Range<UInt16>, of pack: DirectoryObject.Pack, directory: NfsFh4, part: UInt32
  ) {
    let low = UInt64(pack.low) << 32 | UInt64(files.lowerBound) << 16 | UInt64(files.count)
    self.init(.bundle, directory: directory, part: part, high: pack.high, low: low)
  }

  /// The pack of a bundle.
  public var pack: DirectoryObject.Pack { .init(high: high, low: UInt32(low >> 32)) }
}
