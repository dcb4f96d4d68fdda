import NFSv4

extension Call {
  private static let aclProgram: UInt32 = 100_227
  private static let setACLProcedure: UInt32 = 2
  private static let gssFlavor: UInt64 = 6
  private static let directoryType: UInt64 = 2

  /// MKDIR, SYMLINK and LINK.
  private static let lockingProcedures3: Set<UInt64> = [9, 10, 15]

  /// The kinds of the procedures of NFSv3, by number (RFC 1813 §3).
  private static let kinds3: [Kind] = [
    .other, .attributes, .write, .lookup, .attributes, .attributes, .read, .write, .changeName,
    .changeName, .changeName, .changeName, .changeName, .changeName, .changeName, .changeName,
    .list, .list, .other, .mount, .other, .write,
  ]

  /// The operations of NFSv4 that decide a COMPOUND's kind.
  private static let operations4: [Kind: Set<NfsOpnum4>] = [
    .close: [.OP_CLOSE, .OP_OPEN_CONFIRM, .OP_OPEN_DOWNGRADE],
    .delegationReturn: [.OP_DELEGRETURN],
    .changeName: [.OP_CREATE, .OP_LINK, .OP_REMOVE, .OP_RENAME],
    .write: [
      .OP_ALLOCATE, .OP_CLONE, .OP_COMMIT, .OP_COPY, .OP_DEALLOCATE, .OP_LAYOUTCOMMIT,
      .OP_REMOVEXATTR, .OP_SETATTR, .OP_SETXATTR, .OP_WRITE,
    ],
    .lock: [.OP_FREE_STATEID, .OP_LOCK, .OP_LOCKT, .OP_LOCKU, .OP_RELEASE_LOCKOWNER],
    .open: [.OP_OPEN],
    .read: [.OP_READ, .OP_READ_PLUS],
    .list: [.OP_READDIR],
    .lookup: [.OP_LOOKUP, .OP_LOOKUPP],
    .mount: [.OP_PUTROOTFH],
    .attributes: [.OP_ACCESS, .OP_GETATTR, .OP_GETXATTR, .OP_LISTXATTRS, .OP_READLINK, .OP_SEEK],
  ]

  /// Interprets tshark's fields. Returns nil if the call is encrypted or too short for that, or
  /// belongs to NFSv2.
  init?(_ exchange: RPCExchange, _ call: DissectedMessage, _ reply: DissectedMessage) {
    guard let program = exchange.call.word(3), let procedure = exchange.call.word(5) else {
      return nil
    }
    self.init(
      client: exchange.client, server: exchange.server, seconds: exchange.seconds,
      isOnEarlierConnection: exchange.isOnEarlierConnection,
      byteCount: exchange.call.byteCount + exchange.reply.byteCount,
      compressedShare: exchange.compressedShare, kind: .other)
    guard procedure != 0 else { return }
    guard !call.isEncrypted else { return nil }
    usesKerberos = call.number(.flavor) == Self.gssFlavor
    hasSucceeded = reply.number(.status) == 0
    isVersion3 = exchange.call.word(4) == 3
    file = call.handles.first
    if program == Self.aclProgram {
      kind = procedure == Self.setACLProcedure ? .write : .attributes
    } else if program == RPCExchange.nfsProgram {
      let replyBytes = UInt64(exchange.reply.byteCount)
      guard
        isVersion3 ? decode3(exchange, call, reply, replyBytes) : decode4(call, reply, replyBytes),
        file != nil || kind != .read
      else { return nil }
    }
  }

  private mutating func decode3(
    _ exchange: RPCExchange, _ call: DissectedMessage, _ reply: DissectedMessage,
    _ replyBytes: UInt64
  ) -> Bool {
    guard let procedure = call.number(.procedure), procedure < Self.kinds3.count else {
      return false
    }
    kind = Self.kinds3[Int(procedure)]
    mayLock = Self.lockingProcedures3.contains(procedure) || call.number(.createMode3) ?? 0 != 0
    let times = zip(reply.numbers(.ctimeSeconds), reply.numbers(.ctimeNanoseconds))
    // The reply to a change also has the earlier ctime.
    let changes = kind == .write || kind == .changeName ? [] : times.map { $0 << 32 | $1 }
    let all = Self.attributes(reply, .size3, .type3, .mode3, .inode3, changes)
    let handles = reply.handles
    if kind == .list {
      // The directory's own attributes come first. An entry may lack both handle and attributes.
      let names = exchange.entryNames3
      let byInode = Dictionary(names) { first, _ in first }
      entries = Self.aligned(Array(all.dropFirst()), handles).compactMap { attributes, file in
        guard let name = attributes.inode.flatMap({ byInode[$0] }) else { return nil }
        return name == "." || name == ".."
          ? nil : Entry(file: file, name: name, attributes: attributes)
      }
    } else if let found = handles.first {
      entries = [Entry(file: found, name: exchange.name3, attributes: all.first ?? Attributes())]
    } else if kind != .changeName {
      attributes = all.first ?? Attributes()
    }
    if kind == .changeName { otherDirectory = call.handles.dropFirst().first }
    return kind != .read
      || setRange(call.number(.offset3), reply.number(.count3), limit: replyBytes)
  }

  private mutating func decode4(
    _ call: DissectedMessage, _ reply: DissectedMessage, _ replyBytes: UInt64
  ) -> Bool {
    let operations = call.numbers(.operation).compactMap {
      NfsOpnum4(rawValue: UInt32(clamping: $0))
    }
    kind =
      Kind.allCases.first { Self.operations4[$0]?.isDisjoint(with: operations) == false } ?? .other
    guard !operations.isEmpty, kind != .other || !call.lacksOperations else { return false }
    mayLock =
      operations.contains { [.OP_CREATE, .OP_LINK, .OP_LOCK].contains($0) }
      || call.number(.createMode4) ?? 0 != 0
    hasLayout = hasSucceeded && operations.contains(.OP_LAYOUTGET)
    let all = Self.attributes(reply, .size4, .type4, .mode4, .inode4, reply.numbers(.change))
    if kind == .list {
      let named = Self.aligned(reply.texts(.entryName4), reply.handles)
      entries = Self.aligned(named, all).map { Entry(file: $0.1, name: $0.0, attributes: $1) }
    } else if let found = reply.handles.last, operations.contains(.OP_GETFH) {
      entries = [Entry(file: found, name: call.text(.name4), attributes: all.first ?? Attributes())]
    } else {
      attributes = all.first ?? Attributes()
    }
    switch kind {
    case .open:
      isForWriting = call.number(.shareAccess).map { $0 & 2 != 0 } ?? false
      let delegation: OpenDelegationType4? = reply.number(.delegationType).flatMap {
        OpenDelegationType4(rawValue: UInt32(clamping: $0))
      }
      hasDelegation = ![nil, .OPEN_DELEGATE_NONE, .OPEN_DELEGATE_NONE_EXT].contains(delegation)
      if call.number(.openType) == 1 { kind = .changeName }
    case .lock:
      let isExclusive = call.number(.lockType).map { $0 % 2 == 0 } ?? false
      isForWriting = isExclusive && operations.contains(.OP_LOCK)
    case .changeName: otherDirectory = call.handles.dropFirst().first
    case .write:
      file = call.handles.last
      setsAttributes = operations.contains(.OP_SETATTR)
      copies = operations.contains(.OP_COPY)
    case .read:
      let limit = min(replyBytes, call.number(.count4) ?? .max)
      return setRange(call.number(.offset4), reply.number(.dataLength), limit: limit)
    default: break
    }
    return true
  }

  /// Sets the range of a READ.
  /// - Parameter limit: the most that it can have returned. A truncated reply lacks the count.
  private mutating func setRange(_ offset: UInt64?, _ count: UInt64?, limit: UInt64) -> Bool {
    guard let offset, offset < 1 << 62 else { return false }
    range = offset..<offset + min(count ?? limit, limit, 1 << 24)
    return true
  }

  /// Returns each set of attributes in a reply. All sets have the same fields.
  private static func attributes(
    _ reply: DissectedMessage, _ size: DissectedMessage.Field, _ type: DissectedMessage.Field,
    _ mode: DissectedMessage.Field, _ inode: DissectedMessage.Field, _ changes: [UInt64]
  ) -> [Attributes] {
    let (types, modes, inodes) = (reply.numbers(type), reply.numbers(mode), reply.numbers(inode))
    return reply.numbers(size).enumerated().map { index, size in
      Attributes(
        size: size, isDirectory: types.dropFirst(index).first.map { $0 == directoryType },
        mode: modes.dropFirst(index).first, inode: inodes.dropFirst(index).first,
        change: changes.dropFirst(index).first)
    }
  }

  /// Pairs two fields of a listing's entries, of which the last may be incomplete. Returns nothing
  /// if the counts show that some other entry lacks a field.
  private static func aligned<A, B>(_ earlier: [A], _ later: [B]) -> [(A, B)] {
    abs(earlier.count - later.count) <= 1 ? Array(zip(earlier, later)) : []
  }
}
