import ClusterRPC
import RPC
import Support
import Swarm

/// The calls from members that await a reply, by the tokens under which the exchange knows them.
struct PendingCalls: Sendable {
  private struct State: Sendable {
    var calls: [ExchangeToken: MemberCall] = [:]
    var nextToken: ExchangeToken = 1
  }

  private let state = TableLock(State())

  var count: Int { state.withLock { $0.calls.count } }

  /// Records calls under consecutive tokens, and returns the first.
  func add(_ calls: [MemberCall]) -> ExchangeToken {
    state.withLock { state in
      for (token, call) in zip(state.nextToken..., calls) { state.calls[token] = call }
      defer { state.nextToken += UInt64(calls.count) }
      return state.nextToken
    }
  }

  /// Removes and returns a call, unless its connection has closed.
  func take(_ token: ExchangeToken) -> MemberCall? {
    state.withLock { $0.calls.removeValue(forKey: token) }
  }

  /// Removes the calls of a connection and returns their tokens.
  func removeAll(on connection: RPCConnection) -> Set<ExchangeToken> {
    state.withLock { state in
      let tokens = Set(state.calls.filter { $0.value.connection.id == connection.id }.keys)
      for token in tokens { state.calls[token] = nil }
      return tokens
    }
  }
}
