import NFSv4

extension MetadataOperations {
  /// The number of stateids tested per acquisition of the state lock. A request can hold 65,000,
  /// and the lock blocks all other requests.
  static var testBatchSize: Int { 256 }

  /// TEST_STATEID (RFC 8881 §18.48).
  func testStateid(_ arguments: TEST_STATEID4args, _ context: Context) throws(Nfsstat4)
    -> TEST_STATEID4resok
  {
    var statusCodes: [Nfsstat4] = []
    statusCodes.reserveCapacity(arguments.stateids.count)
    var rest = arguments.stateids[...]
    while !rest.isEmpty {
      let next = rest.prefix(Self.testBatchSize)
      let isPromised = next.map(admission.deferred.hasPromised)
      statusCodes += withState { state in
        zip(next, isPromised).map { $1 ? .NFS4_OK : state.test($0, clientid: context.clientid) }
      }
      rest = rest.dropFirst(next.count)
    }
    return TEST_STATEID4resok(statusCodes: statusCodes)
  }
}
