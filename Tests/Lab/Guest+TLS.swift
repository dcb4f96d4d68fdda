import Foundation

extension Guest {
  /// The kernel modules that ``startTLSDaemon(configuration:)`` needs.
  public static let tlsModules = ["tls", "gcm", "ctr", "ccm", "chacha20poly1305"]

  /// Whether the selected kernel (`Tools/test --kernel`) comes with tlshd. Linux 6.1 does not.
  public static var supportsTLS: Bool { tlsRoot != nil }

  private static var tlsRoot: String? {
    ProcessInfo.processInfo.environment["LAB_KERNEL"].flatMap {
      FileManager.default.fileExists(atPath: $0 + "/usr/sbin/tlshd") ? $0 : nil
    }
  }

  /// Starts tlshd, which performs the kernel's TLS handshakes and logs to the console.
  /// - Parameter configuration: the text of its configuration file.
  /// - Throws: ``LabError`` if there is no tlshd or it does not start.
  public func startTLSDaemon(configuration: String) async throws {
    guard let root = Self.tlsRoot else { throw LabError("no tlshd: use --kernel newest") }
    let file = try put(Array(configuration.utf8), as: "tlshd")
    // tlshd needs the libraries of its own Debian suite. It is ready when it has joined a multicast
    // group of generic netlink (protocol 16).
    try await check(
      """
      mkdir /run/suite && busybox mount -t hostfs none /run/suite -o \(root) || exit
      for module in $(find /run/suite/usr/lib/uml -name ghash-generic.ko -o -name gf128mul.ko |
        sort -r); do busybox insmod $module; done
      loader=$(ls /run/suite/usr/lib/*-linux-gnu/ld-linux*.so*)
      $loader --library-path ${loader%/*} /run/suite/usr/sbin/tlshd -s -c \(file) \
        >/dev/console 2>&1 &
      until grep -qE '^[^ ]+ +16 +[0-9]+ +0*[1-9a-f]' /proc/net/netlink; do
        kill -0 $! && sleep 0.1 || exit
      done
      """)
  }
}
