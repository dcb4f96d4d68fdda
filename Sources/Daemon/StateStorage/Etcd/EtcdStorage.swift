import Etcd
import Glibc
import Logging
import NFSState
import PosixVFS
import Synchronization

/// The stores of an elected leader. The first leader of a cluster fills them from its state
/// directory, if a single MDS has used that.
package struct EtcdStorage: Sendable {
  /// Returns documents of a store by their names.
  package typealias DocumentReader = (any StateStore) throws -> [String: [UInt8]]

  /// The file that names the cluster to which a state directory belongs. The directory's other
  /// contents are out of date, and an empty etcd means that the cluster's state was lost.
  private static let markerName = "state-is-in-etcd"
  /// Orders the writes of the marker, because a standby's check may overlap its election.
  private static let markerLock = Mutex(0)

  package let store: EtcdStateStore
  package let reclaims: EtcdRecoveryStore
  package let intents: EtcdIntentStore

  /// Opens the stores. It blocks, and must be called only once after each election.
  /// - Parameters:
  ///   - leaderRevision: the revision at which this process created `leaderKey`.
  ///   - leaseSeconds: the NFS lease period.
  ///   - otherDocuments: reads what else an import must copy from the state directory.
  package init(
    client: EtcdClient, prefix: String, leaderKey: String, leaderRevision: Int64,
    stateDirectory: String, leaseSeconds: UInt32, otherDocuments: DocumentReader, logger: Logger
  ) throws {
    let writer = try EtcdWriter(
      client: client, prefix: prefix, leaderKey: leaderKey, leaderRevision: leaderRevision)
    let store = EtcdStateStore(client: client, prefix: prefix, writer: writer)
    let format = try store.read(StateFormat.documentName)
    if let format, !format.isEmpty {
      try StateFormat.check(format, in: "etcd")
      try Self.join(prefix, stateDirectory: stateDirectory)
    } else {
      try Self.create(
        store, from: stateDirectory, isResuming: format != nil, leaseSeconds: leaseSeconds,
        otherDocuments, logger)
    }
    self.store = store
    reclaims = try EtcdRecoveryStore(store: store, leaseSeconds: leaseSeconds, logger: logger)
    intents = try EtcdIntentStore(store: store, logger: logger)
  }

  /// Keeps a single MDS from using revocations and recovery records that are out of date.
  package static func requireCurrent(stateDirectory: String) throws(StateStoreError) {
    guard access(stateDirectory + "/" + markerName, F_OK) == 0 else { return }
    throw StateStoreError(
      "state_dir \(stateDirectory) belongs to an MDS whose state is in etcd; restore the failover "
        + "section, or use an empty state_dir to start a new cluster")
  }

  /// Ties a standby's state directory to the cluster, once that exists. It blocks.
  /// - Throws: if the directory belongs elsewhere, but not if etcd is unreachable.
  package static func checkStandby(_ store: EtcdStateStore, stateDirectory: String) throws {
    let isMarked = access(stateDirectory + "/" + markerName, F_OK) == 0
    let format = try? store.read(StateFormat.documentName)
    try StateFormat.check(format, in: "etcd")
    guard isMarked || format?.isEmpty == false else { return }
    try join(store.prefix, stateDirectory: stateDirectory)
  }

  /// Checks that a cluster that does not exist yet would not export the files of another one, which
  /// most likely means that its name is mistyped. It blocks.
  /// - Throws: if it would, but not if etcd is unreachable.
  package static func checkNewCluster(_ store: EtcdStateStore, exports: [ExportDefinition]) throws {
    guard isAbsent(store.key(StateFormat.documentName), store),
      let (name, path) = otherCluster(than: store, exporting: exports)
    else { return }
    throw StateStoreError(
      "etcd has no cluster under \(store.prefix), but the cluster \(name) already exports files of "
        + "\(path); correct failover.cluster, or run 'etcdctl put \(store.prefix)new yes' if "
        + "you want a second cluster on the same files")
  }

  private static func isAbsent(_ key: String, _ store: EtcdStateStore) -> Bool {
    (try? store.client.wait(for: .list(prefix: key, limit: 1), timeout: EtcdStateStore.timeout))?
      .isEmpty == true
  }

  /// Returns a cluster with files of these exports, unless an operator has consented. It blocks.
  package static func otherCluster(
    than store: EtcdStateStore, exporting exports: [ExportDefinition]
  ) -> (
    name: String, path: String
  )? {
    guard isAbsent(store.prefix + "new", store) else { return nil }
    let parent = String(store.prefix.dropLast().reversed().drop { $0 != "/" }.reversed())
    var start = parent
    while let key = try? store.client.wait(
      for: .list(prefix: parent, from: start, limit: 1), timeout: EtcdStateStore.timeout
    ).first?.key {
      let name = String(key.dropFirst(parent.count).prefix { $0 != "/" })
      let other = EtcdStateStore(client: store.client, prefix: parent + name + "/")
      if other.prefix != store.prefix, isAbsent(other.prefix + "new", store),
        let path = PosixTree.firstExport(of: exports, servedFrom: other)
      {
        return (name, path)
      }
      // "0" is the character after "/".
      start = key.hasPrefix(other.prefix) ? parent + name + "0" : key + "\0"
    }
    return nil
  }

  /// Marks a state directory as part of an existing cluster, unless it holds another one's state.
  private static func join(_ prefix: String, stateDirectory: String) throws {
    let local = DirectoryStateStore(directory: stateDirectory)
    if let marker = try local.read(markerName) {
      let previous = String(decoding: marker.dropLast(), as: UTF8.self)
      guard previous != prefix else { return }
      throw StateStoreError(
        "state_dir \(stateDirectory) belongs to the cluster under \(previous), not \(prefix); "
          + "check failover.cluster, or empty the directory to change clusters")
    }
    guard try local.read(LeaseFile.fileName) == nil else {
      throw StateStoreError(
        "state_dir \(stateDirectory) holds the state of a single MDS, but etcd already has a "
          + "cluster under \(prefix); use an empty state_dir to join it, or see 'Convert a "
          + "single MDS' in docs/guides/failover.md")
    }
    try mark(local, prefix)
  }

  private static func mark(_ directory: DirectoryStateStore, _ prefix: String) throws {
    try markerLock.withLock { _ in
      try directory.replace(markerName, with: Array("\(prefix)\n".utf8))
    }
  }

  private static func create(
    _ store: EtcdStateStore, from directory: String, isResuming: Bool, leaseSeconds: UInt32,
    _ otherDocuments: DocumentReader, _ logger: Logger
  ) throws {
    let local = DirectoryStateStore(directory: directory)
    guard try local.read(markerName) == nil else {
      throw StateStoreError(
        "etcd has no state under \(store.prefix), although this MDS was in a cluster; check "
          + "failover.cluster, restore etcd, or empty \(directory) to start a new cluster")
    }
    var documents = try PosixTree.documents(inStateDirectory: directory)
    let isImport = !documents.isEmpty
    guard isImport || !isResuming else {
      throw StateStoreError(
        "another MDS did not finish importing its state_dir into etcd; start that one first")
    }
    var history = ReclaimHistory()
    if isImport {
      let records = SQLiteRecoveryStore(
        stateDirectory: directory, leaseSeconds: leaseSeconds, reservedBytes: 0, logger: logger)
      history = records.history
      documents.merge(try otherDocuments(local)) { $1 }
    }
    documents.merge(EtcdRecoveryStore.documents(for: history)) { $1 }
    if isImport { try store.replace(StateFormat.documentName, with: []) }
    for (name, bytes) in documents { try store.replace(name, with: bytes) }
    try store.replace(StateFormat.documentName, with: StateFormat.document)
    try mark(local, store.prefix)
    logger.notice(
      isImport ? "imported state_dir into etcd" : "created a new cluster in etcd",
      metadata: ["prefix": "\(store.prefix)"])
  }
}
