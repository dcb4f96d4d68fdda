import AdminAPI
import Foundation
import InProcessCluster
import NFSClient
import RawNFS
import Synchronization
import Testing

@testable import ScriptedFilers

@Suite(.serialized, .timeLimit(.minutes(3))) struct FarFilerJobTests {
  private static let fileBytes = 5000
  /// Twelve directories of forty files each.
  private static let paths = (0..<480).map { "/data/d\($0 / 40)/f\($0 % 40)" }

  private static func content(_ folder: Int, _ number: Int) -> [UInt8] {
    [UInt8(folder)] + Array(repeating: UInt8(number), count: fileBytes - 1)
  }

  /// Runs a test with a filer that is 5 ms away and has the files of `paths`.
  private func withCluster(
    peerCount: Int = 1,
    _ body: @escaping @Sendable (InProcessCluster, ScriptedNFSv4Filer) async throws -> Void
  ) async throws {
    try await ScriptedNFSv4Filer.serve { filer in
      filer.delayMilliseconds.store(5, ordering: .relaxed)
      filer.withTree { tree in
        tree.handleBytes = 24
        for folder in 0..<12 {
          let directory = tree.add("d\(folder)", .init(type: .NF4DIR))
          for number in 0..<40 {
            tree.add("f\(number)", .init(data: Self.content(folder, number)), in: directory)
          }
        }
      }
      var configuration = InProcessCluster.Configuration(peerCount: peerCount)
      configuration.exports = []
      configuration.filers = [
        ("data", filer.port, "revalidate_seconds: 600, serve: {metadata: true}")
      ]
      try await InProcessCluster.with(configuration) { try await body($0, filer) }
    }
  }

  /// Starts a job and returns it when it has ended.
  private func run(_ request: JobRequest, in cluster: InProcessCluster) async throws -> JobDocument
  {
    var request = request
    // A job for all peers would wait until the MDS has run for five seconds.
    request.peers = cluster.peers.indices.map { "peer\($0)" }
    var reply = try await cluster.mds.admin.post("/v1/jobs", json: request.json())
    while true {
      try #require(reply.status < 300, "\(String(decoding: reply.body, as: UTF8.self))")
      let job = try JobDocument(json: reply.body)
      if job.hasEnded { return job }
      try await Task.sleep(for: .milliseconds(50))
      reply = try await cluster.mds.admin.get("/v1/jobs/\(job.id)")
    }
  }

  private func traffic(of cluster: InProcessCluster) throws -> FilerDocument {
    try #require(cluster.mds.status().filers?.first)
  }

  @Test("warm caches the lasting version of a file that may be mapped on the filer")
  func youngFile() async throws {
    try await withCluster { cluster, filer in
      let end = Int64(Date().timeIntervalSince1970) + 6
      filer.with { server in
        server.grantsDelegations = false
        server.add(
          "young",
          .init(
            data: Array(repeating: 1, count: 2 << 20),
            changed: .init(seconds: end - 60, nseconds: 1)))
      }
      let request = JobRequest(action: .warm, paths: ["/data/young"])
      #expect(try await run(request, in: cluster).isComplete)
      try await Task.sleep(for: .seconds(max(0, Double(end + 1) - Date().timeIntervalSince1970)))
      let before = try traffic(of: cluster).filerReadBytes
      #expect(try await run(request, in: cluster).isComplete)
      #expect(try traffic(of: cluster).filerReadBytes == before)
    }
  }

  @Test("warm reads each small file once for all peers, in the bundles that their mounts use")
  func bundles() async throws {
    try await withCluster(peerCount: 2) { cluster, _ in
      let job = try await run(JobRequest(action: .warm, paths: ["/data"]), in: cluster)
      let totalBytes = Self.paths.count * Self.fileBytes
      #expect(job.isComplete && job.peers.map(\.bytesDone) == [totalBytes, totalBytes], "\(job)")
      #expect(try cluster.mds.counter("blocks") < Self.paths.count / 4)
      for peer in cluster.peers {
        let client = try RawClient(peer.nfsConnection())
        let directory = try client.lookup("data/d7")
        try cluster.warm(["f0"], in: directory, by: client, of: peer)
        for number in 0..<40 {
          let file = try client.open("f\(number)", in: directory)
          let data = try client.read(file.handle, file.stateid, count: 8192)
          #expect(data.elementsEqual(Self.content(7, number)), "f\(number)")
        }
      }
      #expect(try traffic(of: cluster).filerReadBytes == totalBytes)
    }
  }

  @Test(
    "the MDS finds a job's files with a few calls for each directory", arguments: [false, true])
  func listing(isListed: Bool) async throws {
    try await withCluster { cluster, _ async throws in
      var request = JobRequest(action: .verify, paths: isListed ? [] : ["/"])
      request.listedPaths = isListed ? Self.paths + ["/data/d3/absent", "/data/absent/f"] : nil
      let before = try traffic(of: cluster).filerRequests
      let job = try await run(request, in: cluster)
      #expect(job.fileCount == Self.paths.count && job.skipped?.count == (isListed ? 2 : 0))
      // This filer lists eight entries in a reply, and tells whether five are public in another.
      let requests = try traffic(of: cluster).filerRequests - before
      #expect(requests < Self.paths.count / 2)
    }
  }

  @Test("a list with too many paths is refused before the filer is asked for any")
  func longList() async throws {
    try await withCluster { cluster, filer in
      var request = JobRequest(action: .warm)
      request.peers = ["peer0"]
      request.listedPaths = (0...100_000).map { "/data/\($0)" }
      let before = filer.with { $0.executions[.OP_LOOKUP] }
      let reply = try await cluster.mds.admin.post("/v1/jobs", json: request.json())
      #expect(String(decoding: reply.body, as: UTF8.self).contains("more than 100000 files"))
      #expect(filer.with { $0.executions[.OP_LOOKUP] } == before)
    }
  }

  @Test("a few listed files of a directory come without their neighbours")
  func sparseList() async throws {
    try await withCluster { cluster, _ async throws in
      var request = JobRequest(action: .warm)
      request.listedPaths = Self.paths.filter { $0.hasSuffix("5") }
      #expect(try await run(request, in: cluster).isComplete)
      #expect(try traffic(of: cluster).filerReadBytes == 48 * Self.fileBytes)
    }
  }

  @Test("status shows the distance of a filer, and its outage while calls wait for it")
  func outage() async throws {
    try await withCluster { cluster, filer in
      let before = try traffic(of: cluster)
      #expect(before.roundTripSeconds ?? 0 >= 0.005 && before.maxStateAgeSeconds == 601)
      filer.delayMilliseconds.store(600_000, ordering: .relaxed)
      Task { [admin = cluster.mds.admin] in try? await admin.get("/v1/map?path=/data/d1/f1") }
      try cluster.wait(for: "the outage") { try traffic(of: cluster).outageSeconds != nil }
      let during = try traffic(of: cluster)
      #expect((1..<601).contains(during.cachedSecondsLeft ?? 0) && during.waitSeconds ?? 0 > 0)
      #expect(try cluster.mds.metric("filer_outage_seconds") > 0)
      filer.delayMilliseconds.store(0, ordering: .relaxed)
      filer.restart(hasGrace: false)
      try cluster.wait(for: "its end") { try traffic(of: cluster).outageSeconds == nil }
    }
  }
}
