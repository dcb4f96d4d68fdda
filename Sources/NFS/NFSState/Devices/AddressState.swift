import NFSv4
import Support

/// The reachability of one advertised address of a data server, according to the MDS's probes.
public enum AddressState: Hashable, Sendable {
  /// The first probe has not finished.
  case unprobed
  /// The data server replied to the last probe.
  case verified
  /// The data server missed one probe. The address stays in use, because a busy link can lose a
  /// probe.
  case suspect
  /// The address is not offered to clients, for the given reason.
  case unreachable(String)

  /// Whether clients may be sent to the address.
  public var isUsable: Bool {
    switch self {
    case .verified, .suspect: true
    case .unprobed, .unreachable: false
    }
  }

  /// The state that follows a probe.
  func next(after result: ProbeResult) -> AddressState {
    switch result {
    case .replied: .verified
    case .noReply(let reason): self == .verified ? .suspect : .unreachable(reason)
    case .wrongMember(let reason): .unreachable(reason)
    }
  }
}

/// The result of probing one advertised address. The strings are reasons for operators.
public enum ProbeResult: Hashable, Sendable {
  /// The data server itself replied.
  case replied
  /// No member of the cluster replied.
  case noReply(String)
  /// A different member replied.
  case wrongMember(String)
}

extension RegisteredDataServer {
  /// The index of the first address that is in use, if there is one.
  public var usableAddressIndex: Int? { addressStates.firstIndex(where: \.isUsable) }

  /// Whether new layouts may name this data server.
  public var isSelectable: Bool { isReachable && !isDraining && usableAddressIndex != nil }

  /// The addresses that failed their probes, each with the reason.
  public var unreachableAddresses: [(address: Netaddr4, reason: String)] {
    zip(addresses, addressStates).compactMap { address, state in
      if case .unreachable(let reason) = state { (address, reason) } else { nil }
    }
  }

  /// The multipath list for a client, which tries the entries in order: the verified addresses
  /// that are meaningful to it, those of its own IP version first.
  ///
  /// Linux rejects a device with an empty list. A data server without such an address therefore
  /// keeps its advertised ones, and no stripe index selects it.
  public func multipathList(for client: HostAddress) -> [Netaddr4] {
    let offered = zip(addresses, zip(hosts, addressStates)).filter { _, entry in
      entry.1.isUsable && entry.0.isMeaningful(to: client)
    }.map { (address: $0.0, isSameVersion: $0.1.0.hasSameVersion(as: client)) }
    guard !offered.isEmpty else { return addresses }
    return (offered.filter(\.isSameVersion) + offered.filter { !$0.isSameVersion }).map(\.address)
  }
}
