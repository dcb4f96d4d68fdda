import XDR

/// The stripe unit size and the layout's flags, combined in one word (RFC 8881 §13.3).
///
///     const NFL4_UFLG_MASK = 0x0000003F;
///     const NFL4_UFLG_DENSE = 0x00000001;
///     const NFL4_UFLG_COMMIT_THRU_MDS = 0x00000002;
///     const NFL4_UFLG_STRIPE_UNIT_SIZE_MASK = 0xFFFFFFC0;
///     typedef uint32_t nfl_util4;
public struct NflUtil4: OptionSet, Hashable, Sendable {
  public let rawValue: UInt32
  public init(rawValue: UInt32) { self.rawValue = rawValue }
  public static let DENSE = NflUtil4(rawValue: 0x1)
  public static let COMMIT_THRU_MDS = NflUtil4(rawValue: 0x2)

  /// The bits that hold flags rather than the stripe unit size.
  public static let flagMask: UInt32 = 0x3F

  /// Combines a stripe unit size with flags.
  /// - Parameters:
  ///   - stripeUnitBytes: a multiple of 64.
  ///   - flags: any combination of `DENSE` and `COMMIT_THRU_MDS`.
  public init(stripeUnitBytes: UInt32, flags: NflUtil4 = []) {
    precondition(stripeUnitBytes & Self.flagMask == 0, "stripe unit of \(stripeUnitBytes) bytes")
    rawValue = stripeUnitBytes | flags.rawValue & Self.flagMask
  }

  /// The stripe unit size in bytes, a multiple of 64.
  public var stripeUnitBytes: UInt32 { rawValue & ~Self.flagMask }
}

/// A file layout: the device that serves a file, and the filehandles to use there (RFC 8881 §13.3).
///
///     struct nfsv4_1_file_layout4 {
///         deviceid4 nfl_deviceid; nfl_util4 nfl_util; uint32_t nfl_first_stripe_index;
///         offset4 nfl_pattern_offset; nfs_fh4 nfl_fh_list<>;
///     };
public struct NfsvFileLayout4: XDRCodable, Hashable, Sendable {
  /// The maximum number of filehandles that the decoder accepts, the same as in the Linux client.
  public static let filehandleLimit = 4096

  public var deviceid: Deviceid4
  public var util: NflUtil4
  public var firstStripeIndex: UInt32
  public var patternOffset: UInt64
  /// The data servers' filehandles. With sparse packing there is none, one, or one for each entry
  /// of the device's multipath list.
  public var fhList: [NfsFh4]

  public init(
    deviceid: Deviceid4, util: NflUtil4, firstStripeIndex: UInt32, patternOffset: UInt64,
    fhList: [NfsFh4]
  ) {
    self.deviceid = deviceid
    self.util = util
    self.firstStripeIndex = firstStripeIndex
    self.patternOffset = patternOffset
    self.fhList = fhList
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    deviceid = try Deviceid4(from: &decoder)
    util = NflUtil4(rawValue: try decoder.uint32())
    firstStripeIndex = try decoder.uint32()
    patternOffset = try decoder.uint64()
    fhList = try decoder.array(limit: Self.filehandleLimit, NfsFh4.init(from:))
  }

  public func encode(to encoder: inout XDREncoder) {
    deviceid.encode(to: &encoder)
    encoder.uint32(util.rawValue)
    encoder.uint32(firstStripeIndex)
    encoder.uint64(patternOffset)
    encoder.array(fhList) { $0.encode(to: &$1) }
  }
}

/// The device of a file layout: its data servers and the striping pattern (RFC 8881 §13.3).
///
///     typedef netaddr4 multipath_list4<>;
///     struct nfsv4_1_file_layout_ds_addr4 {
///         uint32_t nflda_stripe_indices<>; multipath_list4 nflda_multipath_ds_list<>;
///     };
public struct NfsvFileLayoutDsAddr4: XDRCodable, Hashable, Sendable {
  /// The maximum number of stripe indices that the decoder accepts, the same as in the Linux
  /// client.
  public static let stripeLimit = 4096
  /// The maximum number of data servers that the decoder accepts. The Linux client accepts 256.
  public static let dataServerLimit = 4096
  /// The maximum number of addresses per data server that the decoder accepts.
  public static let pathLimit = 64

  /// Indices into `multipathDsList`. The decoder does not check their range, so the caller must.
  public var stripeIndices: [UInt32]
  /// One entry per data server, listing its alternative addresses.
  public var multipathDsList: [[Netaddr4]]

  public init(stripeIndices: [UInt32], multipathDsList: [[Netaddr4]]) {
    self.stripeIndices = stripeIndices
    self.multipathDsList = multipathDsList
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    stripeIndices = try decoder.array(limit: Self.stripeLimit) { d throws(XDRError) in
      try d.uint32()
    }
    multipathDsList = try decoder.array(limit: Self.dataServerLimit) { d throws(XDRError) in
      try d.array(limit: Self.pathLimit, elementBytes: 8) { d throws(XDRError) in
        try Netaddr4(from: &d)
      }
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(stripeIndices) { $1.uint32($0) }
    encoder.array(multipathDsList) { $1.array($0) { $0.encode(to: &$1) } }
  }
}
