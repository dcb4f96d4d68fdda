/// One line of tshark's output: the values of some fields in one RPC message.
struct DissectedMessage {
  /// The fields, in the order of the columns.
  enum Field: Int, CaseIterable {
    case frame, flavor, gssService, status, handle
    case procedure, offset3, count3, size3, type3, mode3, inode3, ctimeSeconds, ctimeNanoseconds
    case operation, operationCount, offset4, count4, dataLength, openType, shareAccess, lockType
    case createMode3, createMode4, delegationType
    case size4, type4, mode4, inode4, change, name4, entryName4

    /// The field's name in Wireshark 4.
    var name: String {
      switch self {
      case .frame: "frame.number"
      case .flavor: "rpc.auth.flavor"
      case .gssService: "rpc.authgss.service"
      case .status: "nfs.status"
      case .handle: "nfs.fhandle"
      case .procedure: "nfs.procedure_v3"
      case .offset3: "nfs.offset3"
      case .count3: "nfs.count3"
      case .size3: "nfs.fattr3.size"
      case .type3: "nfs.fattr3.type"
      case .mode3: "nfs.mode3"
      case .inode3: "nfs.fattr3.fileid"
      case .ctimeSeconds: "nfs.ctime.sec"
      case .ctimeNanoseconds: "nfs.ctime.nsec"
      case .operation: "nfs.opcode"
      case .operationCount: "nfs.ops.count"
      case .offset4: "nfs.offset4"
      case .count4: "nfs.count4"
      case .dataLength: "nfs.read.data_length"
      case .openType: "nfs.open.opentype"
      case .createMode3: "nfs.createmode"
      case .createMode4: "nfs.createmode4"
      case .delegationType: "nfs.open.delegation_type"
      case .shareAccess: "nfs.open4.share_access"
      case .lockType: "nfs.locktype4"
      case .size4: "nfs.fattr4.size"
      case .type4: "nfs.nfs_ftype4"
      case .mode4: "nfs.mode"
      case .inode4: "nfs.fattr4.fileid"
      case .change: "nfs.changeid4"
      case .name4: "nfs.pathname.component"
      case .entryName4: "nfs.entry_name"
      }
    }
  }

  private static let columnCount = Field.allCases.count
  private let columns: [ArraySlice<UInt8>]

  /// Returns nil unless the line has a column for each field.
  init?(_ line: ArraySlice<UInt8>) {
    columns = line.split(separator: UInt8(ascii: "\t"), omittingEmptySubsequences: false)
    guard columns.count == Self.columnCount else { return nil }
  }

  /// Whether the call is encrypted with `rpc_gss_svc_privacy` (RFC 2203 §5).
  var isEncrypted: Bool { number(.gssService) == 3 }

  /// Whether tshark has stopped before the last operation of a COMPOUND. Version 4.0 does so after
  /// an OPEN that grants a delegation with timestamps.
  var lacksOperations: Bool { number(.operationCount) ?? 0 > values(.operation).count }

  func number(_ field: Field) -> UInt64? { numbers(field).first }

  func numbers(_ field: Field) -> [UInt64] {
    texts(field).compactMap { $0.hasPrefix("0x") ? UInt64($0.dropFirst(2), radix: 16) : UInt64($0) }
  }

  func texts(_ field: Field) -> [String] {
    values(field).map(Self.text)
  }

  /// The value of a field that occurs once, and may contain the separator.
  func text(_ field: Field) -> String? {
    let column = columns[field.rawValue]
    return column.isEmpty ? nil : Self.text(column)
  }

  /// Long names are shortened, because the model keeps one for each file.
  static func text(_ bytes: some Collection<UInt8>) -> String {
    String(decoding: bytes.prefix(120), as: UTF8.self)
  }

  var handles: [Call.FileKey] { values(.handle).map(\.hashValue) }

  private func values(_ field: Field) -> [ArraySlice<UInt8>] {
    columns[field.rawValue].split(separator: UInt8(ascii: "|"))
  }
}
