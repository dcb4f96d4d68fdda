import Settings
import Testing

@testable import Assessment

/// Feeds the model with the calls of some nodes.
private struct Site {
  static let root = 1
  var model = LoadModel()
  var seconds = 0.0
  var usesKerberos = false
  var compressedShare = 1.0

  init(nodes: Int, limits: LoadModel.Limits = .init()) {
    model = LoadModel(limits)
    for node in 0..<nodes { call(.mount, by: node) }
  }

  mutating func call(_ kind: Call.Kind, by node: Int, _ edit: (inout Call) -> Void = { _ in }) {
    guard let client = IPAddress("10.0.\(node / 256).\(node % 256)") else { return }
    var call = Call(client: client, server: client, seconds: seconds, byteCount: 300, kind: kind)
    call.server = IPAddress("10.1.0.1") ?? client
    call.file = Self.root
    call.usesKerberos = usesKerberos
    call.compressedShare = compressedShare
    edit(&call)
    model.add(call)
  }

  /// Opens, reads and closes files of 4 MiB, whose keys are their numbers.
  mutating func read(_ files: Range<Int>, by node: Int, mode: UInt64 = 0o644, change: UInt64 = 1) {
    for file in files {
      let attributes = Call.Attributes(size: 4 << 20, mode: mode, change: change)
      call(.open, by: node) {
        $0.entries = [.init(file: file, name: "file\(file)", attributes: attributes)]
      }
      for offset in stride(from: 0 as UInt64, to: 4 << 20, by: 128 << 10) {
        call(.read, by: node) {
          $0.file = file
          $0.range = offset..<offset + (128 << 10)
          $0.byteCount += 128 << 10
        }
      }
      call(.close, by: node) { $0.file = file }
    }
  }

  func predict(_ coverage: Coverage = Coverage(), nodes: Int? = nil) -> Prediction {
    Prediction(model, coverage, clusterSize: nodes)
  }
}

extension Prediction {
  fileprivate func saved(_ deployment: Deployment, withPrivate: Bool = false) throws -> Outlook {
    try #require(outlooks.first { $0.deployment == deployment && $0.servesPrivate == withPrivate })
  }
}

@Suite struct PredictionTests {
  /// Four nodes read the same ten files.
  private func storm(mode: UInt64 = 0o644, limits: LoadModel.Limits = .init()) -> Site {
    var site = Site(nodes: 4, limits: limits)
    for node in 0..<4 { site.read(10..<20, by: node, mode: mode) }
    return site
  }

  private func isNear(_ value: Double?, _ expected: Double) -> Bool {
    abs((value ?? .infinity) - expected) < 0.01
  }

  @Test("what four nodes read leaves the server once, and the files are named")
  func shared() {
    let prediction = storm().predict()
    #expect(prediction.verdict == .worthwhile && prediction.isConfident)
    #expect(isNear(prediction.saved?.bytes, 0.75))
    #expect(prediction.remaining.first?.reason == .firstCopy)
    #expect(prediction.gaining.first?.path == "/file10" && prediction.notGaining.isEmpty)
    #expect(prediction.cache.map { [$0.nodeBytes >> 20, $0.leastNodeBytes >> 20] } == [50, 16])
    #expect(prediction.text.contains("Peers would have served 75% of the bytes"))
  }

  @Test("a range contains one copy of four", arguments: Deployment.allCases)
  func range(deployment: Deployment) throws {
    let outlook = try storm().predict().saved(deployment)
    #expect((0.6..<0.75).contains(outlook.savedAtLeast.bytes))
    #expect((0.75..<0.8).contains(outlook.savedAtMost.bytes))
  }

  @Test("compression spares the MDS, but not a filer behind it")
  func compression() throws {
    var site = Site(nodes: 2)
    site.compressedShare = 0.2
    for node in 0..<2 { site.read(10..<20, by: node) }
    #expect(try site.predict().saved(.server).savedAtLeast.bytes > 0.75)
    #expect(try site.predict().saved(.filer).savedAtMost.bytes < 0.52)
  }

  @Test("private files are promised no savings by default", arguments: Deployment.allCases)
  func privateByDefault(deployment: Deployment) throws {
    let prediction = storm(mode: 0o640).predict()
    #expect(try prediction.saved(deployment).savedAtMost.bytes < 0.07)
    #expect(try prediction.saved(deployment, withPrivate: true).savedAtLeast.bytes > 0.6)
    #expect(prediction.headline.hasSuffix("with serve.private."))
  }

  @Test("Kerberos, and a mode that keeps only the group out, make a file private too")
  func otherPrivateFiles() throws {
    var site = Site(nodes: 2)
    site.usesKerberos = true
    for node in 0..<2 { site.read(10..<20, by: node) }
    for prediction in [site.predict(), storm(mode: 0o604).predict()] {
      #expect(try prediction.saved(.server).savedAtMost.bytes < 0.07)
    }
  }

  @Test("bundles may bring the small files between those that a job reads")
  func unreadNeighbours() throws {
    var site = Site(nodes: 4)
    site.call(.list, by: 0) { call in
      call.entries = (1000..<1800).map {
        .init(file: $0, name: "\($0)", attributes: .init(size: 16 << 10))
      }
    }
    for node in 0..<4 {
      for file in stride(from: 1000, to: 1800, by: 2) {
        site.call(.read, by: node) {
          ($0.file, $0.range) = (file, 0..<16 << 10)
          $0.byteCount += 16 << 10
        }
      }
    }
    #expect(try site.predict().saved(.server).savedAtLeast.bytes < 0.55)
  }

  @Test(
    "nodes that read scattered pages of one file may get whole blocks, unless the pages are equal",
    arguments: Deployment.allCases)
  func crowdedFile(deployment: Deployment) throws {
    func saved(areEqual: Bool) throws -> Double {
      var site = Site(nodes: 4)
      for step: UInt64 in 0..<64 {
        for node: UInt64 in 0..<4 {
          let offset = (step * 37 % 64) << 18 + (areEqual ? 1 : node) << 16
          site.call(.read, by: Int(node)) {
            ($0.file, $0.attributes.size, $0.range) = (10, 16 << 20, offset..<offset + 1 << 15)
            $0.byteCount += 1 << 15
          }
        }
      }
      return try site.predict().saved(deployment).savedAtLeast.bytes
    }
    #expect(try saved(areEqual: false) < -0.5)
    #expect(try saved(areEqual: true) > 0.4)
  }

  @Test("what peers prefetch beyond the end of a run leaves the server", arguments: [true, false])
  func unusedPrefetch(readsToEnd: Bool) throws {
    var site = Site(nodes: 2)
    for node in 0..<2 {
      for offset in stride(from: 0 as UInt64, to: 8 << 20, by: 1 << 16) {
        site.call(.read, by: node) {
          ($0.file, $0.attributes.size) = (10, readsToEnd ? 8 << 20 : 48 << 20)
          $0.range = offset..<offset + (1 << 16)
          $0.byteCount += 1 << 16
        }
      }
    }
    for deployment in Deployment.allCases {
      let least = try site.predict().saved(deployment).savedAtLeast.bytes
      #expect(readsToEnd ? least > 0.3 : least < 0, "\(deployment): \(least)")
    }
  }

  @Test("prefetched bytes do not count as compressing like the READ that has asked for them")
  func compressibleHead() throws {
    var site = Site(nodes: 2)
    for node in 0..<2 {
      for offset in stride(from: 0 as UInt64, to: 12 << 20, by: 1 << 16) {
        site.compressedShare = offset < 4 << 20 ? 0.01 : 1
        site.call(.read, by: node) {
          ($0.file, $0.attributes.size, $0.range) = (10, 12 << 20, offset..<offset + 1 << 16)
          $0.byteCount += 1 << 16
        }
      }
    }
    let outlook = try site.predict().saved(.server)
    #expect(outlook.savedAtLeast.bytes < 2 / 3 && outlook.savedAtMost.bytes > 0.65)
  }

  enum Step { case write, append, setAttributes, close }

  /// Returns by how much delegations raise the most that each deployment's server may have to do,
  /// if a node also creates 40 files.
  private func hiddenByWriter(_ steps: [Step], name: String = "out") -> [Load] {
    func costs(isDelegated: Bool) -> [Load] {
      var site = storm()
      for file in 100..<140 {
        site.call(.changeName, by: 0) {
          $0.entries = [.init(file: file, name: isDelegated ? name : "out")]
          ($0.isForWriting, $0.hasDelegation) = (true, isDelegated)
        }
        for step in steps {
          site.call(step == .close ? .close : .write, by: 0) {
            ($0.file, $0.setsAttributes) = (file, step == .setAttributes)
            if step == .write { $0.byteCount = 1 << 20 }
          }
        }
      }
      return Deployment.allCases.map { site.model.cost(in: $0, servesPrivate: false).most }
    }
    return zip(costs(isDelegated: true), costs(isDelegated: false)).map(-)
  }

  @Test(
    "a write delegation may hide the reading of a file whose pages Linux would have dropped",
    arguments: [
      ([Step.setAttributes, .write, .close], 0), ([.write, .close, .setAttributes], 40),
      ([.write, .setAttributes, .close, .setAttributes], 40),
    ])
  func hiddenReads(steps: [Step], mebibytes: Int) {
    for load in hiddenByWriter(steps) { #expect(Int(load.bytes) >> 20 == mebibytes) }
  }

  @Test("a write delegation hides the opens of appends, and the locks of a database")
  func hiddenCalls() {
    let appends = Array(repeating: Step.append, count: 10)
    for load in hiddenByWriter(appends + [.close]) { #expect(load.requests < 40 * 3) }
    for load in hiddenByWriter([.close] + appends) { #expect(load.requests > 40 * 20) }
    for load in hiddenByWriter([.close], name: "tiles-journal") { #expect(load.requests > 40 * 12) }
  }

  @Test("a read delegation may hide further opens, which count unless peers answer them")
  func hiddenOpens() {
    func requests(mode: UInt64, isDelegated: Bool) -> [Double] {
      var site = Site(nodes: 1)
      for file in 100..<200 {
        site.call(.open, by: 0) {
          $0.entries = [.init(file: file, name: "\(file)", attributes: .init(size: 9, mode: mode))]
          $0.hasDelegation = isDelegated
        }
      }
      return Deployment.allCases.map { site.model.cost(in: $0, servesPrivate: false).most.requests }
    }
    for (mode, expected) in [(0o644 as UInt64, [0, 0]), (0o640, [3, 10])] {
      let all = [true, false].map { requests(mode: mode, isDelegated: $0) }
      #expect(zip(all[0], all[1]).map { Int((($0 - $1) / 100).rounded()) } == expected)
    }
  }

  @Test("a node may read a large file that it has written from a filer again")
  func ownLargeFile() {
    var site = Site(nodes: 1)
    for _ in 0..<10 { site.call(.write, by: 0) { ($0.file, $0.byteCount) = (10, 2 << 20) } }
    let cost = site.model.cost(in: .filer, servesPrivate: false)
    #expect([cost.least, cost.most].map { Int($0.bytes) >> 20 } == [20, 40])
  }

  @Test("a COPY can take three requests at a filer", arguments: [true, false])
  func copy(copies: Bool) {
    var site = Site(nodes: 1)
    for _ in 0..<1000 { site.call(.write, by: 0) { ($0.file, $0.copies) = (10, copies) } }
    let requests = site.model.cost(in: .filer, servesPrivate: false).most.requests
    #expect(Int(requests / 1000) == (copies ? 3 : 1))
  }

  @Test("a filer is asked about each file of a node that keeps taking locks")
  func recurringLocks() throws {
    func saved(mayLock: Bool) throws -> Double {
      var site = Site(nodes: 2)
      for number in 0..<2000 {
        site.seconds += 0.01
        if number % 100 < 2 {
          site.call(.changeName, by: number % 2) { ($0.file, $0.mayLock) = (5, mayLock) }
        }
        site.call(.open, by: number % 2) {
          $0.entries = [.init(file: 10 + number % 20, name: "\(number % 20)")]
        }
      }
      return try site.predict().saved(.filer).savedAtMost.requests
    }
    #expect(try saved(mayLock: false) > 0.9)
    #expect(try saved(mayLock: true) < 0)
  }

  @Test("a filer sends a database again to each node that opens it for writing and locks it")
  func lockedAtFiler() throws {
    var site = Site(nodes: 4)
    for node in 0..<4 {
      for file in 10..<20 {
        site.call(.open, by: node) { ($0.file, $0.isForWriting) = (file, true) }
        site.call(.lock, by: node) { $0.file = file }
      }
      site.read(10..<20, by: node)
    }
    #expect(try site.predict().saved(.server).savedAtLeast.bytes > 0.6)
    #expect(try site.predict().saved(.filer).savedAtMost.bytes < 0.15)
  }

  @Test(
    "a filer gets the lookups of a job that uses one name in each directory",
    arguments: [(1, 0.0..<0.5), (40, 0.9..<1.01)])
  func listings(namesPerDirectory: Int, saved: Range<Double>) throws {
    var site = Site(nodes: 2)
    for node in 0..<2 {
      for number in 0..<4000 {
        site.seconds += 0.001
        site.call(.lookup, by: node) {
          $0.file = 100_000 + number / namesPerDirectory
          $0.entries = [.init(file: 10 + number, name: "\(number)")]
        }
      }
    }
    let most = try site.predict().saved(.filer).savedAtMost.requests
    #expect(saved.contains(most), "\(most)")
  }

  @Test("the first reader of a large file may get a copy of its own")
  func loneReader() throws {
    var site = Site(nodes: 2)
    for node in 0..<2 {
      for offset in stride(from: 0 as UInt64, to: 128 << 20, by: 1 << 20) {
        site.call(.read, by: node) {
          ($0.file, $0.attributes.size) = (10, 128 << 20)
          $0.range = offset..<offset + (1 << 20)
          $0.byteCount += 1 << 20
        }
      }
    }
    #expect(try site.predict().saved(.server).savedAtLeast.bytes < 0)
    #expect(try site.predict().saved(.filer).savedAtLeast.bytes > 0.3)
  }

  @Test(
    "nodes that read only their own files are not served by peers, even if those compress well",
    arguments: [1, 0.1])
  func unshared(compressedShare: Double) {
    var site = Site(nodes: 4)
    site.compressedShare = compressedShare
    for node in 0..<4 { site.read(10 + 2 * node..<12 + 2 * node, by: node) }
    let prediction = site.predict()
    #expect(prediction.served == .zero && isNear(prediction.saved?.bytes, 1 - compressedShare))
    #expect(prediction.remaining.contains { $0.reason == .readOnce })
    #expect(prediction.text.hasPrefix("p2pnfs is not worth installing"))
    // The nodes that were not captured may read the same files.
    #expect(site.predict(nodes: 1000).verdict == .unknown)
  }

  @Test("hosts that only mount are not nodes, and many nodes do not hide the busiest one's cache")
  func manyNodes() {
    var site = Site(nodes: 200)
    for node in 100..<180 { site.read(10..<11, by: node) }
    site.read(10..<20, by: 199)
    #expect(site.predict().nodeCount == 81)
    #expect(site.predict().cache.map { $0.nodeBytes >> 20 } == 50)
  }

  @Test("mounts that only renew their lease change no result")
  func idleMounts() {
    var site = storm()
    for minute in 1...10 {
      site.seconds = 60 * Double(minute)
      for node in 0..<24 { site.call(.other, by: node) { $0.file = nil } }
    }
    let prediction = site.predict()
    #expect(prediction.verdict == .worthwhile && isNear(prediction.saved?.bytes, 0.75))
    #expect(prediction.withPeers?.requests ?? .infinity < prediction.withoutPeers.requests)
  }

  @Test("a slow listing is one use, and its entries leave the server")
  func slowListing() {
    var site = Site(nodes: 2)
    for page in 0..<200 {
      site.seconds += 1
      site.call(.list, by: page % 2) {
        $0.file = 10 + page % 2
        $0.entries = [.init(file: 100 + page, name: "\(page)")]
        $0.byteCount = 64 << 10
      }
    }
    #expect(site.predict().served == .zero && site.predict().saved?.bytes ?? 1 < 0.1)
  }

  @Test("a file that each reader locks for writing gains nothing")
  func writeLocks() {
    var site = Site(nodes: 4)
    for turn in 0..<8 {
      site.call(.lock, by: turn % 4) {
        $0.file = 10
        $0.isForWriting = true
      }
      site.read(10..<11, by: turn % 4)
    }
    #expect(site.predict().verdict == .notWorthwhile)
  }

  @Test("in a larger cluster, only the shared files leave the server once")
  func projection() {
    var site = storm()
    for node in 0..<4 { site.read(100 + 10 * node..<110 + 10 * node, by: node) }
    #expect(isNear(site.predict(nodes: 1000).projection?.servedAtLeast.bytes, 0.5))
  }

  @Test("a few nodes that overlap a little give no verdict on the cluster")
  func shuffled() {
    var site = Site(nodes: 2)
    site.read(10..<20, by: 0)
    site.read(19..<29, by: 1)
    #expect(site.predict(nodes: 40).verdict == .unknown)
  }

  @Test("nodes that read different pages of the same blocks share nothing")
  func strided() {
    var site = Site(nodes: 2)
    for record: UInt64 in 0..<1000 {
      site.call(.read, by: Int(record % 2)) {
        $0.file = 10
        $0.range = record << 14..<(record + 1) << 14
        $0.byteCount += 1 << 14
      }
    }
    #expect(site.predict(nodes: 200).projection?.servedAtLeast ?? .zero == .zero)
  }

  @Test("a changed file leaves the server again", arguments: [true, false])
  func changed(isWriteCaptured: Bool) {
    var site = storm()
    for file in 10..<20 {
      site.call(isWriteCaptured ? .write : .attributes, by: 0) {
        $0.file = file
        $0.attributes.change = 2
      }
    }
    site.seconds += 100
    for node in 0..<4 { site.read(10..<20, by: node, change: 2) }
    #expect(isNear(site.predict().saved?.bytes, 0.75))
  }

  @Test("a file that is being written gains nothing")
  func changing() {
    var site = Site(nodes: 2)
    for _ in 0..<10 {
      site.call(.write, by: 0) { $0.file = 10 }
      site.read(10..<11, by: 1)
    }
    let prediction = site.predict()
    #expect(prediction.verdict == .notWorthwhile && prediction.remaining.first?.reason == .changing)
    #expect(prediction.notGaining.first?.path == "/file10")
  }

  @Test("with Kerberos, lookups stay at the server")
  func kerberos() {
    var site = Site(nodes: 2)
    site.usesKerberos = true
    for number in 0..<1000 { site.call(.lookup, by: number % 2) { $0.file = 10 + number } }
    #expect(site.predict().verdict == .notWorthwhile)
    #expect(site.predict().remaining.first?.reason == .kerberos)
  }

  @Test("savings on files whose locks a capture can hide are uncertain")
  func hiddenLocks() {
    var site = storm()
    for file in 10..<15 {
      site.call(.lookup, by: 0) { $0.entries = [.init(file: file, name: "\(file).h5")] }
    }
    #expect(site.predict().doubts.first?.contains("lock") == true)
  }

  @Test("savings on files that not every user may read name the setting that they need")
  func privateFiles() {
    #expect(storm(mode: 0o640).predict().text.contains("serve.private"))
    #expect(!storm().predict().text.contains("serve.private"))
  }

  @Test(
    "no flaw of a capture yields a confident figure",
    arguments: [
      (Coverage(gaps: 1), "dropped"), (Coverage(droppedPackets: 1), "dropped"),
      (Coverage(truncatedPackets: 1), "truncated"),
      (Coverage(encrypted: Load(bytes: 100, requests: 0)), "encrypted"),
      (Coverage(unreadable: Load(bytes: 100, requests: 0)), "decoded"),
      (Coverage(partlyDecodedReplies: 1), "tshark"), (Coverage(cutListings: 1), "listings"),
      (Coverage(unknownLinkPackets: 1), "link layer"), (Coverage(layouts: 1), "pNFS"),
      (Coverage(earlyEnd: "it was interrupted"), "interrupted"),
    ])
  func flaws(coverage: Coverage, word: String) {
    let prediction = storm().predict(coverage)
    #expect(!prediction.isConfident && prediction.doubts.first?.contains(word) == true)
    #expect(prediction.text.contains("probably") && prediction.text.contains("roughly 75%"))
  }

  @Test("a node that uses files before it mounts is an earlier mount")
  func earlierMount() {
    var site = storm()
    site.read(10..<11, by: 4)
    #expect(site.predict().coverage.earlierMounts == 1 && !site.predict().isConfident)
  }

  @Test("a node that uses many handles which it has not looked up has an earlier mount")
  func secondMount() {
    var site = storm()
    for file in 100..<200 { site.call(.attributes, by: 0) { $0.file = file } }
    #expect(site.predict().coverage.earlierMounts == 1)
  }

  @Test("no verdict is negative if the shared data may have been missed")
  func missedSharing() {
    #expect(storm(limits: .init(blocks: 16)).predict().verdict == .unknown)
    var site = Site(nodes: 2)
    for node in 0..<2 { site.read(10 + 5 * node..<15 + 5 * node, by: node) }
    #expect(site.predict().verdict == .notWorthwhile)
    #expect(site.predict(Coverage(layouts: 1)).verdict == .unknown)
  }

  @Test("hidden traffic widens the figure to a range, and then removes it")
  func hidden() {
    let some = storm().predict(Coverage(encrypted: Load(bytes: 80 << 20, requests: 0)))
    #expect(some.text.contains("between 50% and 83%"))
    let most = storm().predict(Coverage(encrypted: Load(bytes: 800 << 20, requests: 0)))
    #expect(most.verdict == .unknown && most.saved == nil && !most.text.contains("%"))
  }

  @Test("one node that reads each file once, beside one that polls, says nothing about the cluster")
  func oneNode() {
    var site = Site(nodes: 2)
    site.read(10..<20, by: 0)
    for _ in 0..<100 { site.call(.attributes, by: 1) }
    site.call(.read, by: 1)
    #expect(site.predict().verdict == .unknown)
  }

  @Test("what the tables forget is stated", arguments: [true, false])
  func bounded(isFiles: Bool) {
    let prediction = storm(limits: isFiles ? .init(files: 4) : .init(blocks: 16)).predict()
    #expect(prediction.coverage.forgotten > 0 && !prediction.isConfident)
  }

  @Test("the timeline of a long capture has few intervals and all of the load")
  func timeline() {
    var site = storm()
    site.seconds = 1e9
    site.read(10..<11, by: 0)
    let prediction = site.predict()
    let intervals = prediction.timeline.intervals
    #expect(intervals.count <= 240)
    #expect(intervals.map(\.withoutPeers).reduce(.zero, +) == prediction.withoutPeers)
  }

  @Test("directories that are each other's parents cause no hang")
  func cycle() {
    var site = storm()
    for (parent, child) in [(10, Site.root), (Site.root, 10)] {
      site.call(.lookup, by: 0) {
        $0.file = parent
        $0.entries = [.init(file: child, name: "loop")]
      }
    }
    #expect(!site.predict().gaining.isEmpty)
  }
}
