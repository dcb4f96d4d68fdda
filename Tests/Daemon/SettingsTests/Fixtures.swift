import Settings

/// Minimal valid configurations for an MDS and a peer.
enum Minimal {
  static let mds = """
    role: mds
    state_dir: /var/lib/p2pnfs
    exports:
      - {path: /srv, clients: [0.0.0.0/0, "::/0"]}
    """
  static let peer = """
    role: peer
    mds: mds.example
    cache: {path: /var/cache/p2pnfs, bytes: 1GiB}
    gossip: {key_file: /etc/p2pnfs/key}
    """
}

/// Parses `text` as `node.yml` and returns the lines of the error, if any.
func problems(_ text: String) -> [String] {
  problems(Array(text.utf8))
}

func problems(_ bytes: [UInt8]) -> [String] {
  problemLines(try NodeSettings.read(bytes, file: "node.yml"))
}

/// Returns the lines of the error with which `load` fails, or none if it succeeds.
func problemLines<Value>(_ load: @autoclosure () throws(ConfigurationError) -> Value) -> [String] {
  do throws(ConfigurationError) {
    _ = try load()
    return []
  } catch {
    return error.description.split(separator: "\n").map(String.init)
  }
}

func mds(_ text: String) throws -> MetadataServerSettings? {
  guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "node.yml") else {
    return nil
  }
  return settings
}

func peer(_ text: String) throws -> PeerSettings? {
  guard case .peer(let settings) = try NodeSettings.read(Array(text.utf8), file: "node.yml") else {
    return nil
  }
  return settings
}
