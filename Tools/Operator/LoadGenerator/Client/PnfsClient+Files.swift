import NFSClient
import NFSv4
import NIOCore

extension FileAttributes {
  /// The size below which a file should be read without a layout (`mdsthreshold`).
  public var layoutBytes: UInt64 {
    guard let hints = mdsthreshold?.first, hints.hintset.contains(bit: TH4.READ_SIZE) else {
      return 0
    }
    return hints.hintlist.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
  }
}

/// Lookup, open and close.
extension PnfsClient {
  /// Returns the filehandle of a directory, looking up one component at a time and caching the
  /// results.
  /// - Parameter path: the components from the root; empty for the root itself.
  /// - Throws: `ClientError` if a lookup fails or the session is lost.
  public func directory(_ path: [Component4]) async throws -> NfsFh4 {
    if let known = state.withLock({ $0.directories.use(path) }) { return known }
    let handle: NfsFh4
    if let name = path.last {
      handle = try await lookUp(name, in: directory(Array(path.dropLast())))
    } else {
      handle = try await mds.session.call(as: identity.user) { builder in
        builder.append(PUTROOTFH.self, Void4())
        builder.append(GETFH.self, Void4())
      } read: { results throws(CompoundError) in
        _ = try results.next(PUTROOTFH.self)
        return try results.next(GETFH.self).object.detached()
      }
    }
    state.withLock { $0.directories[path] = handle }
    return handle
  }

  /// Sends one LOOKUP.
  func lookUp(_ name: Component4, in parent: NfsFh4) async throws -> NfsFh4 {
    try await mds.session.call(as: identity.user) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: parent))
      builder.append(LOOKUP.self, LOOKUP4args(objname: name))
      builder.append(GETFH.self, Void4())
      builder.append(GETATTR.self, GETATTR4args(attrRequest: Self.revalidated))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      _ = try results.next(LOOKUP.self)
      let handle = try results.next(GETFH.self).object.detached()
      _ = try results.attributes()
      return handle
    }
  }

  /// The attributes that a stock client requests with every LOOKUP and OPEN.
  static let revalidated = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
    FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.SPACE_USED, FATTR4.TIME_ACCESS,
    FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY, FATTR4.MOUNTED_ON_FILEID,
  ])

  /// The attributes that a stock client requests with OPEN on a pNFS server.
  public static let asked = revalidated.union(Bitmap4(attributes: [FATTR4.MDSTHRESHOLD]))

  /// Opens a file for reading: SEQUENCE PUTFH OPEN GETFH ACCESS GETATTR LAYOUTGET.
  /// - Parameters:
  ///   - name: the file's name in `directory`.
  ///   - wantsLayout: whether to include LAYOUTGET, and to ask for `mdsthreshold`.
  ///   - wantsDelegation: false declines a delegation, as Linux does for O_DIRECT.
  /// - Throws: `ClientError` if the open fails or the session is lost. A refused layout is no
  ///   error.
  public func open(
    _ name: Component4, in directory: NfsFh4, wantsLayout: Bool = true,
    wantsDelegation: Bool = true
  ) async throws -> OpenFile {
    let owner = StateOwner4(clientid: 0, owner: Array("open id:user".utf8))
    let access = OPEN4.SHARE_ACCESS_READ | (wantsDelegation ? 0 : OPEN4.SHARE_ACCESS_WANT_NO_DELEG)
    let recalls = state.withLock { $0.layouts.recalledCount }
    return try await mds.session.call(as: identity.user) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(OPEN.self, OPEN4args(.null(name), access: access, owner: owner))
      builder.append(GETFH.self, Void4())
      builder.append(ACCESS.self, ACCESS4args(access: [.READ, .MODIFY, .EXTEND, .EXECUTE]))
      builder.append(
        GETATTR.self, GETATTR4args(attrRequest: wantsLayout ? Self.asked : Self.revalidated))
      if wantsLayout { builder.append(LAYOUTGET.self, LAYOUTGET4args(reading: .current)) }
    } read: { [self] results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      let open = try results.next(OPEN.self)
      let handle = try results.next(GETFH.self).object.detached()
      _ = try results.next(ACCESS.self)
      let attributes = try results.attributes()
      var layout: LAYOUTGET4resok?
      if wantsLayout {
        do throws(CompoundError) {
          layout = try results.next(LAYOUTGET.self)
        } catch {
          // A refusal here is not final, because the first READ requests a layout again.
          guard case .status = error else { throw error }
        }
      }
      record(open.delegation, layout, of: handle)
      return OpenFile(
        handle: handle, size: attributes.size ?? 0, stateid: open.stateid,
        layoutBytes: attributes.layoutBytes, earlierRecalls: recalls)
    }
  }

  /// Records the delegation and layout that came with an OPEN.
  private func record(
    _ delegation: OpenDelegation4, _ layout: LAYOUTGET4resok?, of file: NfsFh4
  ) {
    let now = NIODeadline.now()
    state.withLock { state in
      state.counters.opens += 1
      if case .read(let read) = delegation {
        state.delegations[file] = read.stateid
        state.counters.delegationsGranted += 1
      }
      if let layout {
        state.layouts.granted(file, layout, now: now)
      } else {
        state.counters.layoutsRefused += 1
      }
    }
  }

  /// Closes a file, and returns its layout if the server requested return-on-close. Delegations and
  /// other layouts are kept.
  /// - Throws: `ClientError` if the server refuses a close or the session is lost.
  public func close(_ file: OpenFile) async throws {
    let layout = state.withLock { state -> LayoutTable.Return? in
      guard state.delegations[file.handle] == nil,
        let layout = state.layouts.closed(file.handle)
      else { return nil }
      state.counters.layoutsReturned += 1
      return layout
    }
    do {
      try await close(file, returning: layout)
    } catch ClientError.status(.NFS4ERR_BAD_STATEID, operation: "\(NfsOpnum4.OP_LAYOUTRETURN)")
      where state.withLock({ $0.layouts.recalledCount != file.earlierRecalls })
    {
      // A recall crossed the return, or the reply with the layout. This client answered that
      // it had no such layout, so the server had dropped it, and the COMPOUND ended before CLOSE.
      try await close(file, returning: nil)
    }
  }

  private func close(_ file: OpenFile, returning layout: LayoutTable.Return?) async throws {
    try await mds.session.call(as: identity.user) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: file.handle))
      if let layout { builder.append(LAYOUTRETURN.self, Self.layoutreturn(layout)) }
      builder.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: file.stateid))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      if layout != nil { _ = try results.next(LAYOUTRETURN.self) }
      _ = try results.next(CLOSE.self)
    }
  }

  static func layoutreturn(_ layout: LayoutTable.Return) -> LAYOUTRETURN4args {
    LAYOUTRETURN4args(
      reclaim: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_READ,
      layoutreturn: .file(
        LayoutreturnFile4(
          offset: 0, length: NFS4.UINT64_MAX, stateid: layout.stateid, body: ByteBuffer())))
  }
}
