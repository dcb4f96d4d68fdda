import Foundation
import Glibc
import Lab
import Testing

extension StockClients.MetadataServerRestartTests {
  private static let canMountImages =
    access("/usr/bin/mksquashfs", X_OK) == 0 && access("/dev/loop-control", W_OK) == 0

  /// Starts a second MDS, in a mount namespace of its own, on a new image. Its files have equal
  /// sizes and times, and each contains its name and the version.
  private func serveImage(of names: String, version: Int) async throws -> Daemon {
    let mount = """
      rm -rf source image; mkdir source
      for name in \(names); do echo ${name}\(version) > source/$name; done
      mksquashfs source image -quiet -no-progress -processors 1 -all-time 1000 -mkfs-time 1000
      mount -o loop image export
      """
    return try await serve("image\(version)", after: mount)
  }

  /// Starts that MDS after running a script in the directory that contains its export.
  private func serve(_ name: String, after mount: String) async throws -> Daemon {
    let directory = cluster.network.directory + "/image"
    let script = "mkdir -p \(directory)/export; cd \(directory)\n\(mount)\nexec \"$@\""
    let mds = cluster.base.makeMDS(name, on: cluster.mds.node)
    mds.prefix = ["unshare", "--mount", "sh", "-ec", script, "sh"]
    return try await mds.start {
      $0 = MDSConfiguration(
        exports: [Export(path: directory + "/export", pseudo: "/")],
        stateDirectory: directory + "/state")
      $0.listen = mds.node.address + ":2051"
      $0.admin.listen = "127.0.0.1:9711"
    }
  }

  @Test(
    "a mounted client reads a rebuilt image, not its page cache, without mounting again",
    .enabled(if: canMountImages, "needs mksquashfs and loop devices"))
  func rebuiltImage() async throws {
    let guest = cluster.guests[0]
    let first = try await serveImage(of: "b c d", version: 1)
    try await guest.mount(cluster.mds.node.address, at: "/tmp/image", port: 2051)
    #expect(try await guest.check("cd /tmp/image && cat b c d") == "b1\nc1\nd1\n")
    _ = try await first.terminate()
    let second = try await serveImage(of: "a b c d", version: 2)
    #expect(try await guest.check("cd /tmp/image && cat b c d a") == "b2\nc2\nd2\na2\n")
    try await guest.unmount("/tmp/image")
    _ = try await second.terminate()
  }

  @Test(
    "a client that holds a delegation reads a block-level copy that is mounted over the original",
    .enabled(if: canMountImages, "needs mksquashfs and loop devices"), arguments: ["", "below"])
  func swappedCopy(point: String) async throws {
    let guest = cluster.guests[0]
    // A file is delegated only when it is two seconds old.
    let mount = """
      rm -f one two; truncate -s 8M one; mkfs.ext4 -q one; mkdir -p export/\(point)
      mount -o loop one export/\(point); echo old > export/\(point)/file; sync -f export/\(point)
      cp one two; sleep 2.5
      """
    let mds = try await serve("copy\(point)", after: mount)
    try await guest.mount(cluster.mds.node.address, at: "/tmp/image", port: 2051)
    let read = "cat /tmp/image/\(point)/file"
    for _ in 0..<2 { #expect(try await guest.check(read) == "old\n") }
    let swap = """
      cd \(cluster.network.directory)/image; mkdir -p staged; mount -o loop two staged
      echo new > staged/file; mount --bind staged export/\(point)
      """
    try await cluster.mds.node.run(["nsenter", "-t", "\(mds.pid)", "-m", "sh", "-ec", swap])
    if point.isEmpty {
      try await eventually("the MDS reports it") { mds.logTail.contains("export_replaced") }
      mds.reload()
    }
    try await eventually("the client reads the copy") {
      try await guest.run(read).output == "new\n"
    }
    try await guest.check("umount /tmp/image/below 2>/dev/null; true")
    try await guest.unmount("/tmp/image")
    _ = try await mds.terminate()
  }
}
