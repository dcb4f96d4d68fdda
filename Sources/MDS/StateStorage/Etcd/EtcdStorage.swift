import Etcd
import Exports
import Glibc
import Logging
import NFSState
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
  package let intents: IntentDocument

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
    intents = try IntentDocument(store: store, logger: logger)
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

  /// Checks that a cluster that does not exist yet is the first in its etcd, or that an operator
  /// has consented to it. Otherwise its name may be misspelled. The exports are not compared,
  /// because a filer can offer the same files under any name, address and path. It blocks.
  /// - Throws: if it may not be created, but not if etcd is unreachable.
  package static func checkNewCluster(_ store: EtcdStateStore) throws(StateStoreError) {
    let other: OtherCluster?
    do {
      other = try creation(of: store) == nil ? otherCluster(than: store) : nil
    } catch {
      return
    }
    guard let other else { return }
    throw StateStoreError(
      "etcd has no cluster under \(store.prefix), but it has the cluster \(other.name); correct "
        + "failover.cluster, or run '\(other.consentCommand)' if you want another cluster")
  }

  /// A cluster that shares an etcd with this one without an operator's consent.
  package struct OtherCluster: Equatable, Sendable {
    package let name: String
    /// The command that consents to the younger of the two.
    package let consentCommand: String
  }

  /// Returns another cluster, unless the younger of the two has an operator's consent. It blocks.
  package static func otherCluster(than store: EtcdStateStore) throws(EtcdError) -> OtherCluster? {
    let client = store.client
    let created = try creation(of: store) ?? .max
    let parent = String(store.prefix.dropLast().reversed().drop { $0 != "/" }.reversed())
    var start = parent
    while let key = try client.wait(
      for: .list(prefix: parent, from: start, limit: 1), timeout: EtcdStateStore.timeout
    ).first?.key {
      let name = String(key.dropFirst(parent.count).prefix { $0 != "/" })
      let other = EtcdStateStore(client: client, prefix: parent + name + "/")
      if other.prefix != store.prefix, let otherCreated = try creation(of: other) {
        let consent = (otherCreated > created ? other : store).prefix + "new"
        let entry: EtcdEntry? = try client.wait(for: .get(consent), timeout: EtcdStateStore.timeout)
        if entry == nil {
          return OtherCluster(name: name, consentCommand: "etcdctl put \(consent) yes")
        }
      }
      // "0" is the character after "/".
      start = key.hasPrefix(other.prefix) ? parent + name + "0" : key + "\0"
    }
    return nil
  }

  /// Returns the revision at which a cluster was created; nil if it does not exist.
  private static func creation(of store: EtcdStateStore) throws(EtcdError) -> Int64? {
    let format = EtcdCall<EtcdEntry?>.get(store.key(StateFormat.documentName))
    return try store.client.wait(for: format, timeout: EtcdStateStore.timeout)?.createRevision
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
          + "single MDS' in docs/deploy/failover.md")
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
    var documents = try TreeDocuments.read(inStateDirectory: directory)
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
