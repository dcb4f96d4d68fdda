import NFSSessions
import NFSv4
import XDR

extension MetadataOperations {
  /// Runs LISTXATTRS within the space that is left in the reply.
  func performListxattrs(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    let limit = run.remainingReplyBytes(after: encoder)
    try run.run(LISTXATTRS.self, &encoder) { a throws(Nfsstat4) in
      try listxattrs(a, context, replyLimitBytes: limit)
    }
  }

  /// LISTXATTRS (RFC 8276 §8.4.3). The cookie is that of the last name in the reply.
  /// - Parameter replyLimitBytes: the space that the session's limit leaves for the results.
  /// - Throws: NFS4ERR_TOOSMALL if the next name does not fit in `maxcount`.
  func listxattrs(
    _ arguments: LISTXATTRS4args, _ context: Context, replyLimitBytes: Int
  ) throws(Nfsstat4) -> LISTXATTRS4resok {
    let object = try context.object()
    // Reserve space for the cookie, the name count and the eof flag.
    var left = min(Int(arguments.maxcount), replyLimitBytes) - 16
    guard left >= 0 else { throw .NFS4ERR_TOOSMALL }
    var results = LISTXATTRS4resok(cookie: arguments.cookie, names: [], eof: false)
    results.eof = try capabilities.xattrs.listExtendedAttributes(
      of: object, after: arguments.cookie, for: context.caller
    ) { name, cookie in
      let nameBytes = 4 + (name.count + 3) / 4 * 4
      guard nameBytes <= left, results.names.count < LISTXATTRS4resok.countLimit else {
        return false
      }
      left -= nameBytes
      results.names.append(name)
      results.cookie = cookie
      return true
    }
    guard results.eof || !results.names.isEmpty else { throw .NFS4ERR_TOOSMALL }
    return results
  }
}
