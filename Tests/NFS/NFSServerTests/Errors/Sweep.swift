/// An error condition that many operations share. `SweepTests` tries it with each of them.
enum Sweep: String, CaseIterable {
  case malformed = "truncated arguments"
  case outsideSession = "without SEQUENCE"
  case notAlone = "followed by another operation"
  case noFilehandle = "without a filehandle"
  case tooBig = "the result does not fit the reply"
  case tooBigToCache = "the result does not fit the reply cache"
  case unsupported = "not supported"
  case unknownStateid = "a made-up stateid"
  case previousStateid = "an open's previous stateid"
  case revokedDelegation = "a revoked delegation's stateid"
  case notForReading = "a write-only open"
  case denied = "a special stateid while an open denies reading"
  case wrongType = "an object of another type"
  case fileSystem = "an error from the file system"
  case grace = "in the grace period"

  /// The operations on file content, which apply only to regular files.
  static let ofContent = words(
    "READ READ_PLUS WRITE COMMIT SEEK ALLOCATE DEALLOCATE COPY CLONE LOCK LOCKT")

  /// The content operations that return the same error for all other file types.
  private static let ofOrdinaryFiles = words("ALLOCATE DEALLOCATE COPY CLONE")

  private static let ofDirectories = words(
    "LOOKUP LOOKUPP READDIR CREATE REMOVE RENAME LINK OPEN SECINFO")

  /// The operations that take an open stateid, and so can be sent an outdated one.
  private static let withOpens = words(
    "CLOSE OPEN_DOWNGRADE READ READ_PLUS WRITE SEEK SETATTR ALLOCATE DEALLOCATE COPY CLONE"
      + " LOCK LAYOUTGET FREE_STATEID")

  private static let ofReading = words("READ READ_PLUS SEEK COPY CLONE")

  private static let withDelegations = words(
    "READ READ_PLUS WRITE SEEK SETATTR ALLOCATE DEALLOCATE COPY CLONE DELEGRETURN"
      + " LAYOUTGET")

  /// The operations that pass on errors from the file system.
  private static let onFileSystem = words(
    "ACCESS COMMIT CREATE GETATTR LINK LOCK LOCKT LOOKUP LOOKUPP NVERIFY VERIFY OPEN READ READDIR"
      + " READLINK REMOVE RENAME SECINFO SETATTR WRITE ALLOCATE CLONE COPY DEALLOCATE READ_PLUS"
      + " SEEK WANT_DELEGATION")

  private static let ofFileSystem = words(
    "ACCESS BADCHAR BADNAME BADOWNER BAD_RANGE DQUOT EXIST FBIG FILE_OPEN INVAL IO MLINK"
      + " NAMETOOLONG NOENT NOSPC NOTEMPTY NOTSUPP PERM ROFS STALE XDEV")

  private static let afterGrace = words(
    "ALLOCATE CLONE COPY DEALLOCATE LINK LOCK LOCKT OPEN READ READ_PLUS REMOVE RENAME SEEK SETATTR"
      + " WANT_DELEGATION WRITE")

  private static func words(_ text: String) -> Set<String> {
    Set(text.split(separator: " ").map(String.init))
  }

  /// Returns whether this sweep covers the given error of an operation (without NFS4ERR_).
  private func shows(_ error: String, of operation: String) -> Bool {
    let isSupported = !SampleOperation.unsupported.contains(operation)
    let isAlone = SampleOperation.lone.contains(operation)
    switch (self, error) {
    case (.malformed, "BADXDR"): return isSupported && operation != "SET_SSV"
    case (.notAlone, "NOT_ONLY_OP"): return isAlone
    case _ where isAlone: return false
    case (.outsideSession, "OP_NOT_IN_SESSION"): return true
    case (.noFilehandle, "NOFILEHANDLE"), (.tooBig, "REP_TOO_BIG"),
      (.tooBigToCache, "REP_TOO_BIG_TO_CACHE"):
      return isSupported
    case (.unsupported, "NOTSUPP"): return !isSupported
    case (.unknownStateid, "BAD_STATEID"): return isSupported && operation != "OPEN"
    case (.previousStateid, "OLD_STATEID"): return Self.withOpens.contains(operation)
    case (.revokedDelegation, "DELEG_REVOKED"): return Self.withDelegations.contains(operation)
    case (.notForReading, "OPENMODE"), (.denied, "LOCKED"):
      return Self.ofReading.contains(operation)
    case (.wrongType, "NOTDIR"): return Self.ofDirectories.contains(operation)
    case (.wrongType, "SYMLINK"):
      return Self.ofContent.subtracting(Self.ofOrdinaryFiles).contains(operation)
        || operation.hasPrefix("LOOKUP")
    case (.wrongType, "ISDIR"):
      return Self.ofContent.subtracting(Self.ofOrdinaryFiles).contains(operation)
    case (.wrongType, "WRONG_TYPE"): return Self.ofContent.contains(operation)
    case (.fileSystem, _):
      return Self.onFileSystem.contains(operation) && Self.ofFileSystem.contains(error)
    case (.grace, "GRACE"): return Self.afterGrace.contains(operation)
    default: return false
    }
  }

  /// The operations to try, each with the errors that it must return.
  var trials: [(operation: SampleOperation, errors: [String])] {
    SampleOperation.all.compactMap { sample in
      let listed = ValidErrors.all.first { $0.operation == sample.name }?.errors ?? []
      let errors = listed.filter { shows($0, of: sample.name) }
      return errors.isEmpty ? nil : (sample, errors)
    }
  }
}
