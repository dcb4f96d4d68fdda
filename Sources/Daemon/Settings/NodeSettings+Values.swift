import Support

/// The effective settings, including defaults, by key path: `cache.bytes`, `exports[0].path`. Unset
/// keys without a default are omitted. Cluster keys and tokens appear only as file names.
extension NodeSettings {
  /// All effective settings, with values in configuration syntax.
  public var values: [String: String] {
    switch self {
    case .mds(let settings): settings.values
    case .peer(let settings): settings.values
    }
  }
}

extension MetadataServerSettings {
  fileprivate var values: [String: String] {
    var values: [String: String?] = [
      "role": "mds", "listen": "\(listen)", "state_dir": stateDirectory,
      "advertise": advertise?.description,
      "lease_seconds": "\(leaseSeconds)", "layouts": layouts.rawValue,
      "gossip.listen": "\(gossip.listen)", "gossip.key_file": gossip.keyFile,
      "gossip.preset": gossip.preset.rawValue,
      "limits.clients": "\(limits.clients)",
      "limits.delegations_per_client": "\(limits.delegationsPerClient)",
      "limits.connections": "\(limits.connections)", "log_level": logLevel.rawValue,
      "log_format": logFormat.rawValue,
    ]
    for (key, value) in placement.values { values[key] = value }
    values.merge(admin.values) { $1 }
    values.add(locality, under: "locality")
    values.add(tls.files)
    values["kerberos.keytab"] = kerberos.keytab
    values["second_port"] = secondPort?.description
    values["trial"] = trial?.description
    values["tls.join"] = "\(tls.allowsJoining)"
    values["tls.certificate_lifetime"] = "\(tls.lifetime.components.seconds)s"
    values["tls.names"] = list(tls.names)
    if let failover {
      values["failover.cluster"] = failover.cluster
      values["failover.endpoints"] = list(failover.endpoints)
      values["failover.ca_file"] = failover.caFile
      values["failover.cert_file"] = failover.certificateFile
      values["failover.key_file"] = failover.keyFile
      values["failover.lease_seconds"] = "\(failover.leaseSeconds)"
      values["failover.local_locks"] = "\(failover.hasLocalLocks)"
    }
    for (index, export) in exports.enumerated() {
      let key = "exports[\(index)]"
      values["\(key).\(export.filer == nil ? "path" : "filer")"] = export.path
      if let filer = export.filer {
        values["\(key).filer_version"] = filer.version?.rawValue
        values["\(key).filer_port"] = filer.port.map(String.init)
        values["\(key).filer_delegates"] = "\(filer.mayDelegate)"
        values["\(key).filer_ca_file"] = filer.caFile
        values["\(key).filer_cert_file"] = filer.certificateFile
        values["\(key).filer_key_file"] = filer.keyFile
        values["\(key).local_locks"] = "\(filer.hasLocalLocks)"
      }
      values["\(key).crossmnt"] = "\(export.crossesMounts)"
      values["\(key).nesting"] = export.nesting.rawValue
      values["\(key).pseudo"] = export.pseudo
      values["\(key).mountpoint"] = export.mountPoint
      if let file = export.clientsFile {
        values["\(key).clients_from"] = file
      } else if export.filer?.isFollowed != true {
        values["\(key).clients"] = list(export.clients.map { $0.text(defaults: export.defaults) })
        for (option, value) in export.defaults.values { values["\(key).\(option)"] = value }
      }
      values["\(key).manage_gids"] = "\(export.managesGroups)"
      values["\(key).atime"] = export.accessTimes.rawValue
      values["\(key).revalidate_seconds"] = "\(export.revalidateSeconds)"
      values["\(key).serve.include"] = list(export.serve.include)
      values["\(key).serve.exclude"] = list(export.serve.exclude)
      values["\(key).serve.peers"] = list(export.serve.peers) ?? "[]"
      values["\(key).serve.metadata"] = "\(export.serve.metadata)"
      values["\(key).serve.private"] = "\(export.serve.privateFiles)"
      values["\(key).serve.check_each_file"] = "\(export.serve.checksEachFile)"
      values["\(key).serve.max_size"] = export.serve.maxBytes.map { "\(ByteSize(bytes: $0))" }
    }
    values["peer_addresses"] = list(peerAddresses) ?? "[]"
    for (index, locality) in localities.enumerated() {
      values["localities[\(index)].cidr"] = "\(locality.cidr)"
      values.add(locality.locality, under: "localities[\(index)]")
    }
    return values.compactMapValues { $0 }
  }
}

extension PeerSettings {
  fileprivate var values: [String: String] {
    var values: [String: String?] = [
      "role": "peer", "mds": mdsText, "listen": "\(listen)", "advertise": list(advertise),
      "serve": "\(serve)", "cache.path": cache.path, "runtime_dir": runtimeDirectory,
      "cache.bytes": "\(ByteSize(bytes: cache.bytes))",
      "cache.block_bytes": "\(ByteSize(bytes: cache.blockBytes))",
      "cache.memory_bytes": "\(ByteSize(bytes: cache.memoryBytes))",
      "cache.free_space_floor": "\(ByteSize(bytes: cache.freeSpaceFloorBytes))",
      "limits.egress_bytes_per_second":
        limits.egressBytesPerSecond.map { "\(ByteSize(bytes: $0))" },
      "limits.threads": limits.threads.map { "\($0)" },
      "limits.connections": "\(limits.connections)", "gossip.listen": "\(gossip.listen)",
      "gossip.seeds": list(gossip.seeds), "gossip.key_file": keyFile,
      "gossip.preset": gossip.preset.rawValue,
      "log_level": logLevel.rawValue,
      "log_format": logFormat.rawValue,
    ]
    for (key, value) in placement.peerValues { values[key] = value }
    values.merge(admin.values) { $1 }
    values.add(locality, under: "locality")
    values.add(tls.files)
    values["kerberos.keytab"] = kerberos.keytab
    return values.compactMapValues { $0 }
  }
}

/// Formats `values` as a YAML list. Returns nil if there are none.
private func list<Value>(_ values: [Value]) -> String? {
  values.isEmpty ? nil : "[" + values.map { "\($0)" }.joined(separator: ", ") + "]"
}

extension [String: String?] {
  fileprivate mutating func add(_ files: CertificateFiles) {
    self["tls.ca_file"] = files.site?.ca
    self["tls.cert_file"] = files.site?.certificate
    self["tls.key_file"] = files.site?.key
    self["tls.client_ca_file"] = files.clientCA
  }

  fileprivate mutating func add(_ locality: LocalitySettings, under key: String) {
    self["\(key).zone"] = locality.zone
    self["\(key).rack"] = locality.rack
    self["\(key).node"] = locality.node
  }
}
