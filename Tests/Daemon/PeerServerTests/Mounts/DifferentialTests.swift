import Foundation
import TestSupport
import Testing

/// Compares a peer's mount with plain NFS while a random tree changes. Set P2PNFS_TEST_SEED to run
/// another history.
@Suite struct DifferentialTests {
  private struct Difference: Error {
    let text: String
  }

  @Test("every result through a peer is one that the MDS could have given")
  func history() async throws {
    let seed = ProcessInfo.processInfo.environment["P2PNFS_TEST_SEED"].flatMap { UInt64($0) } ?? 1
    var history = MountHistory(seed: seed, stepCount: scaled(24, full: 96))
    guard var text = try await difference(in: history) else { return }
    print("seed \(seed): \(text); looking for a shorter history")
    try await history.shrink { shorter in
      let found = try await difference(in: shorter)
      text = found ?? text
      return found != nil
    }
    Issue.record("seed \(seed): \(text), in the history \(history.steps)")
  }

  private func difference(in history: MountHistory) async throws -> String? {
    do {
      try await MountTestBed.with { bed in
        for (directory, changes) in history.tree.enumerated() {
          for change in changes { bed.changeOnServer(change, in: directory) }
        }
        for step in history.steps { try run(step, on: bed) }
      }
      return nil
    } catch let difference as Difference {
      return difference.text
    }
  }

  private func run(_ step: MountHistory.Step, on bed: MountTestBed) throws {
    func check(_ seen: MountTestBed.View, isAmong allowed: [MountTestBed.View]) throws {
      for (request, result) in seen where !allowed.contains(where: { $0[request] == result }) {
        let expected = allowed.compactMap { $0[request] }
        throw Difference(text: "at \(step), \(request) gave \"\(result)\" instead of \(expected)")
      }
    }
    @discardableResult
    func compare(_ directory: Int) throws -> MountTestBed.View {
      let handle = try bed.handle(of: directory)
      // The peer is asked first, so that it has no time to catch up.
      let seen = try bed.view(of: handle, by: bed.mounted)
      try check(seen, isAmong: [bed.view(of: handle, by: bed.plain)])
      return seen
    }
    switch step {
    case .restartPeer: try bed.restartPeer()
    case .restartMDS: try bed.restartMDS()
    case .throughNFS(let change, let directory):
      try bed.distribute(directory)
      try compare(directory)
      try bed.changeThroughNFS(change, in: directory)
      try compare(directory)
    case .onServer(let change, let directory):
      try bed.distribute(directory)
      let (before, handle) = try (compare(directory), bed.handle(of: directory))
      bed.changeOnServer(change, in: directory)
      // Such a change may take effect a little later, but nothing else may be seen until then.
      try bed.cluster.wait(for: "\(step) to take effect") {
        let seen = try bed.view(of: handle, by: bed.mounted, reads: false)
        let after = try bed.view(of: handle, by: bed.plain, reads: false)
        try check(seen, isAmong: [before, after])
        return seen == after
      }
      try compare(directory)
    }
  }
}
