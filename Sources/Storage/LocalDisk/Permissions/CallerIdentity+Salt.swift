import Linux

extension CallerIdentity {
  /// Returns this user with a salt that excludes the results for an object's earlier versions.
  func salted(for object: Descriptor, on mount: FileSystemMount?) -> CallerIdentity {
    guard let mount, mount.traits.isFiler,
      let status = try? Linux.status(of: object, asLastSeen: true),
      // The kernel notices a change of a directory, unless it shares a timestamp with another.
      !status.isDirectory || status.ctime.nanoseconds == 0,
      let version = mount.remote?.version(status, ifChangedWithin: CredentialSalt.lifetime)
    else { return self }
    var user = self
    user.salt = version.hashValue
    return user
  }
}
