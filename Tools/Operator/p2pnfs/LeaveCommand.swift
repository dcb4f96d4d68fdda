import ArgumentParser
import Setup

/// `p2pnfs leave`
struct LeaveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "leave",
    abstract: "Take this machine out of its cluster. This undoes 'join'.",
    discussion: """
      Removes the mounts that 'join' added to /etc/fstab, stops and disables the peer, \
      and tells the metadata server to forget the node. It then deletes the rules for nftables and \
      udev, the cache, the node's identity, the cluster key and peer.yml.

      Your own lines in /etc/fstab stay. Your own mounts are made again without the peer, from the \
      metadata server or from the NFS server that has replaced it. After 'join --adopt', the \
      system's mount helper and the direct mounts of the filer are restored.

      If a mount is busy, the command names its users and changes nothing.
      """)

  @Flag(help: "Also keep the mounts and the lines in /etc/fstab that 'join' added.")
  var keepMounts = false

  @Flag(help: "Unmount even if the server or the peer is down. Unwritten data is then lost.")
  var force = false

  func run() async throws {
    guard let removal = try await PeerRemoval(keepsMounts: keepMounts) else {
      return print("This machine is not a peer, so nothing was changed.")
    }
    try await removal.run(force: force)
  }
}
