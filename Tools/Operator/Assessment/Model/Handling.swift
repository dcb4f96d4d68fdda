/// What a peer and the MDS would have done for one call, had the export had `serve.private`.
struct Handling {
  /// Whether the peer passes the call on to the MDS.
  var isRelayed: Bool = false
  /// The directory from whose object the peer answers the call.
  var directory: Call.FileKey?
  /// Whether the call opens its file. In NFSv3, the first READ after a pause stands for that.
  var opens: Bool = false
  /// The file's data that the cluster fetches for the call, before compression.
  var fetchedBytes: Double = 0
  /// For a large file, what the peers' read-ahead makes of that in each deployment.
  var largeFetches: [Deployment: LargeFiles.Fetch] = [:]
  /// Whether those are the first data of the file.
  var isFirstFetch: Bool = false
  /// By how much the files grow that bundles have brought and no node has read.
  var unread: SmallFiles.Unread = SmallFiles.Unread()
  /// What a write delegation has saved the client.
  var writerSavings: DelegatedWriter.Savings = DelegatedWriter.Savings()
  /// The peer's reports and renewals since its previous call.
  var maintenance: Span = .zero
  /// The load of the MDS, including that.
  var cost: Span = .zero
}
