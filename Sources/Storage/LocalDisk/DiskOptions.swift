import Glibc
import Linux
import Support

/// Options that are not part of the configuration file.
public struct DiskOptions: Sendable {
  var forcesIndex = false
  package var forcesChecking = false
  package var bootID = MountProbe.bootID
  var hostName = localHostName
  /// The maximum number of watches on changed directories; nil for a share of the host's.
  package var watchedDirectoryLimit: Int?
  /// The maximum number of cached objects. Each holds a descriptor.
  public var cachedObjectLimit = 4096
  /// The maximum number of unfinished directory listings that stay open.
  public var cachedStreamLimit = 64
  /// Whether the kernel's server exports the same files. See `FileSystemTraits.hasOtherServer`.
  public var isTrial = false
  /// Whether locks are kept from file systems that several hosts share.
  public var hasLocalLocks = false
  /// The process's descriptor budget.
  public var descriptors = DescriptorBudget(limit: .max)
  /// Returns the wall-clock time in seconds and nanoseconds since 1970.
  package var now: @Sendable () -> (seconds: Int64, nanoseconds: UInt32) = {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return (Int64(time.tv_sec), UInt32(time.tv_nsec))
  }

  /// Creates the default options.
  public init() {}
}
