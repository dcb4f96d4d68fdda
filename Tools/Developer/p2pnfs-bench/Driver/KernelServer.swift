import Foundation
import Lab

/// The control of the benchmarks: the kernel's NFS server, with a copy of a directory on ext4.
///
/// It runs in a guest, and the MDS does not. Their requests and bytes are comparable, but their
/// times and CPU times are not.
struct KernelServer: Sendable {
  /// Where the guest has the copy. Clients mount it as ``TestBed/exportPath``.
  static let directory = "/mnt" + TestBed.exportPath

  /// The guest that runs the server.
  var guest: Guest { filer.guest }
  /// The operating system and its release.
  let release: String
  let filer: Filer
  private let folder: String

  /// Returns what a report says about a server with this operating system and release.
  static func note(on release: String) -> String {
    "The kernel's server is that of \(release), in a guest. Compare only its requests and bytes:\n"
      + "its times are not comparable with those of the MDS, which runs on the host."
  }

  /// Boots the server behind a node's link.
  /// - Throws: `LabError` if the copy or the guest cannot be made.
  init(on node: Node, exporting root: String, isWritable: Bool) async throws {
    let name = "nfsd" + UUID().uuidString.prefix(8)
    folder = node.network.directory + "/" + name
    // A guest would copy slowly, and without ACLs.
    let script = """
      mkdir $1
      mkfs.ext4 -q -d "$0" -N $(($(du -s --inodes "$0" | cut -f 1) + 200000)) \
        -E lazy_itable_init,lazy_journal_init,nodiscard \
        $1/disk $(($(du -sk "$0" | cut -f 1) * 2 + 8000000))k
      """
    try await node.run(["sh", "-ec", script, root, folder], within: TestBed.limit)
    filer = try await Filer(name, on: node)
    let guest = filer.guest
    release = try await guest.check("uname -sr").trimmingCharacters(in: .newlines)
    try await guest.mount(hostDirectory: folder, at: "/run/image")
    try await guest.check(
      """
      set -e
      mkdir \(Self.directory)
      busybox mount -t ext4 -o loop,noinit_itable /run/image/disk \(Self.directory)
      rmdir \(Self.directory)/lost+found
      """)
    try await filer.export(
      String(TestBed.exportPath.dropFirst()), options: isWritable ? "rw" : "ro")
  }

  /// Halts the server and deletes the copy.
  func stop() async {
    await guest.powerOff()
    try? FileManager.default.removeItem(atPath: folder)
  }
}
