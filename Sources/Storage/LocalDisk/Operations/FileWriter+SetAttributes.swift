import Accounts
import Glibc
import Linux
import NFSv4
import VFS

/// SETATTR.
extension FileWriter {
  func setAttributes(
    _ attributes: FileAttributes, of object: PosixObject, through open: PosixFile?,
    for caller: Caller
  ) -> SetAttributesResult {
    var set = Bitmap4()
    do throws(Nfsstat4) {
      let (file, identity) = try permissions.checkModifiable(object, caller)
      let before = try host.liveStatus(of: object, file)
      let new = try NewAttributes(
        attributes, supported: file.mount.supportedAttributes, type: object.type,
        isNew: false)
      if new.asked.isEmpty { return SetAttributesResult(status: .NFS4_OK, set: set) }
      var resized = open
      if new.size != nil, open == nil {
        do {
          resized = try opener.open(object, access: .write, ownerOverride: false, for: caller)
        } catch {
          // The file is a running program, but SETATTR may not return that error (RFC 8881 §15.2).
          throw error == .NFS4ERR_SHARE_DENIED ? .NFS4ERR_ACCESS : error
        }
      }
      let status = try changes.changing(file.descriptor, file.mount) { () throws(Nfsstat4) in
        do throws(Nfsstat4) {
          try self.set(new, of: file, through: resized, as: identity, &set)
          return Nfsstat4.NFS4_OK
        } catch {
          if set.isEmpty { throw error }
          return error
        }
      }.result
      if new.mode != nil || new.acl != nil || new.uid != nil || new.gid != nil {
        opener.events.permissionsChanged(
          of: before, at: file.export.relativePath(of: file.descriptor, host.procFD))
      }
      try storage.synchronize(file, object.type, through: open, for: caller)
      return SetAttributesResult(status: status, set: set)
    } catch {
      return SetAttributesResult(status: error, set: set)
    }
  }

  /// Sets the attributes in the order that `FileWriting.setAttributes` specifies.
  private func set(
    _ new: NewAttributes, of file: PosixObject.File, through open: PosixFile?,
    as identity: CallerIdentity, _ set: inout Bitmap4
  ) throws(Nfsstat4) {
    if let size = new.size {
      guard let open, let writing = open.writing else { throw .NFS4ERR_OPENMODE }
      try host.callers.dropPrivilegedBits(of: writing, writer: identity)
      do throws(Errno) {
        try host.callers.attemptContent(of: writing, as: identity) { () throws(Errno) in
          try Linux.setSize(of: writing, to: size)
        }
      } catch {
        // EINVAL means that the size exceeds the file system's limit.
        throw error.code == EINVAL ? .NFS4ERR_FBIG : Nfsstat4(error)
      }
      set.insert(bit: FATTR4.SIZE)
    }
    let descriptor = file.descriptor
    if new.uid != nil || new.gid != nil {
      let status = try host.status(of: descriptor)
      try host.callers.run(as: identity) { () throws(Errno) in
        try host.callers.checkChown(status, uid: new.uid, gid: new.gid, for: identity)
        try Linux.setOwner(of: descriptor, uid: new.uid, gid: new.gid)
      }
      if new.uid != nil { set.insert(bit: FATTR4.OWNER) }
      if new.gid != nil { set.insert(bit: FATTR4.OWNER_GROUP) }
    }
    if let mode = new.mode {
      try setMode(mode, of: descriptor, as: identity)
      set.insert(
        bit: new.asked.contains(bit: FATTR4.MODE) ? FATTR4.MODE : FATTR4.MODE_SET_MASKED)
    }
    if let acl = new.acl {
      try setACL(acl, of: descriptor, as: identity)
      set.insert(bit: FATTR4.ACL)
    }
    if new.setsTimes { try setTimes(new, of: descriptor, as: identity, &set) }
  }

  /// Sets the atime and mtime. Any writer may set the mtime to now, as ftruncate(2) does. Clients
  /// send that together with the size, or alone if the size is unchanged.
  private func setTimes(
    _ new: NewAttributes, of descriptor: Descriptor, as identity: CallerIdentity,
    _ set: inout Bitmap4
  ) throws(Nfsstat4) {
    func apply(_ access: Linux.NewTime, _ modify: Linux.NewTime) throws(Nfsstat4) {
      let status = try host.status(of: descriptor)
      try host.callers.run(as: identity) { () throws(Errno) in
        if access == .now, modify == .now, identity.uid != status.uid {
          try host.callers.checkWriting(descriptor, status, for: identity)
        } else {
          try host.callers.checkOwning(status, for: identity)
        }
        try Linux.setTimes(of: descriptor, access: access, modify: modify)
      }
    }
    let isOfChange = new.modify == .now && new.access == .unchanged
    do throws(Nfsstat4) {
      // Setting the size has already updated the mtime.
      if !isOfChange || new.size == nil { try apply(new.access, new.modify) }
    } catch {
      // The kernel lets a non-owner set both times to now, but not just one.
      guard error == .NFS4ERR_PERM, isOfChange else { throw error }
      try apply(.now, .now)
    }
    if new.access != .unchanged { set.insert(bit: FATTR4.TIME_ACCESS_SET) }
    if new.modify != .unchanged { set.insert(bit: FATTR4.TIME_MODIFY_SET) }
  }

  private func setMode(
    _ mode: NewAttributes.Mode, of descriptor: Descriptor, as identity: CallerIdentity
  ) throws(Nfsstat4) {
    let status = try host.status(of: descriptor)
    // Symbolic links have no mode on Linux, but clients send one anyway.
    if status.type == .NF4LNK { return }
    let wanted = mode.applied(to: UInt32(status.mode) & 0o7777)
    try host.callers.run(as: identity) { () throws(Errno) in
      try host.callers.checkOwning(status, for: identity)
      try Linux.setMode(
        of: descriptor, to: host.callers.settable(wanted, gid: status.gid, by: identity),
        descriptors: host.procFD)
    }
  }

  /// Sets the access ACL, which is the one that clients see, and then a directory's default ACL.
  func setACL(
    _ acl: NewAttributes.ACL, of descriptor: Descriptor, as identity: CallerIdentity
  ) throws(Nfsstat4) {
    let status = try host.status(of: descriptor)
    let encoded = acl.access.encoded
    let inherited = acl.inherited?.encoded
    do throws(Errno) {
      try host.callers.attempt(as: identity) { () throws(Errno) in
        try host.callers.checkOwning(status, for: identity)
        try Self.setExtendedAttribute(PosixACL.accessName, of: descriptor, to: encoded)
        guard status.isDirectory else { return }
        if let inherited {
          try Self.setExtendedAttribute(PosixACL.defaultName, of: descriptor, to: inherited)
          return
        }
        do throws(Errno) {
          try Linux.removeExtendedAttribute(PosixACL.defaultName, of: descriptor)
        } catch {
          if error.code != ENODATA { throw error }
        }
      }
    } catch {
      throw error.code == EOPNOTSUPP ? .NFS4ERR_ATTRNOTSUPP : Nfsstat4(error)
    }
  }

  private static func setExtendedAttribute(
    _ name: [UInt8], of descriptor: Descriptor, to value: [UInt8]
  ) throws(Errno) {
    var result: Result<Void, Errno> = .success(())
    value.withUnsafeBytes { bytes in
      result = Result { () throws(Errno) in
        try Linux.setExtendedAttribute(name, of: descriptor, to: bytes, flags: 0)
      }
    }
    try result.get()
  }
}
