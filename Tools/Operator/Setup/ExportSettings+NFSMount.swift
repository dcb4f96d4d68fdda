import Settings

extension ExportSettings {
  /// Returns the lines to write instead if the export is on an NFS mount, which the MDS refuses.
  /// It reads only the mount tables, so a filer that is down does not block it.
  /// - Throws: if a table cannot be read.
  public func replacementForNFSMount() throws -> String? {
    // The export may be waiting for a mount that nothing makes any more.
    let planned = try MountEntry.all().filter { $0.directory == mountPoint }
    return replacement(among: try planned + MountEntry.all(in: MountEntry.kernelTable))
  }

  func replacement(among mounts: [MountEntry]) -> String? {
    let above = mounts.filter { path.isWithin($0.directory) && $0.type != "autofs" }
    guard filer == nil, let mount = above.reversed().max(by: { $0.directory < $1.directory }),
      let server = mount.server,
      let filer = FilerSettings(source: mount.source + "/" + path.dropFirst(mount.directory.count))
    else { return nil }
    let version = mount.option("vers").flatMap(FilerSettings.Version.init)
    let lines: [String?] = [
      "\(path) is on an NFS mount, but the MDS now calls a filer itself.",
      "For a new export, run 'p2pnfs init \(filer.source.shellWord) --clients RANGE'. In an "
        + "existing one, replace 'path', 'pseudo' and 'mountpoint' with",
      "    filer: \(filer.source.yamlScalar)",
      version.map { "    filer_version: \($0.rawValue)" },
      server.port == 2049 ? nil : "    filer_port: \(server.port)",
      "    pseudo: \(pseudo.yamlScalar)",
      "and restart p2pnfs-mds. The nodes must unmount the export before, and mount it afterwards.",
    ]
    return lines.compactMap { $0 }.joined(separator: "\n")
  }
}
