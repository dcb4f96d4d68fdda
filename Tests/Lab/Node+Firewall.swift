extension Node {
  /// Replaces this node's packet filter. Without rules, all traffic passes again.
  /// - Parameters:
  ///   - input: nftables rules for packets to the node, such as `udp dport 7946 drop`.
  ///   - output: rules for packets from it.
  ///   - forward: rules for the packets of guests that share its address.
  /// - Throws: ``LabError`` if nft(8) is missing or rejects a rule.
  public func setFirewall(
    input: [String] = [], output: [String] = [], forward: [String] = []
  ) async throws {
    try requireNamespace()
    let chains = [("input", input), ("output", output), ("forward", forward)].map { hook, rules in
      "chain \(hook) { type filter hook \(hook) priority 0; \(rules.map { $0 + "; " }.joined())}; "
    }
    let table = "table inet lab_firewall"
    try await run(["nft", "add \(table); delete \(table); \(table) { \(chains.joined())}"])
  }
}
