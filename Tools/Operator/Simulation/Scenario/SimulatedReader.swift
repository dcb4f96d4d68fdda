/// The read pattern of an application.
public struct ReaderSettings: Hashable, Sendable {
  /// Whether all readers read the files in the same order.
  public enum Order: String, CaseIterable, Hashable, Sendable {
    /// All use the order of the file set, like machines that boot the same image.
    case same
    /// Each uses its own random order.
    case shuffled
  }

  /// The file order, `same` by default.
  public var order = Order.same
  /// The maximum read-ahead in uncompressed bytes; 0 means one block at a time. The window starts
  /// at 4 blocks in each file and quadruples with each block consumed, which approximates a peer's
  /// window in a client's first file.
  public var readAheadBytes = 1 << 20
  /// Whether read-ahead continues into the next file. On a stock client it does not.
  public var acrossFiles = false
  /// The maximum number of outstanding block requests.
  public var inFlightLimit = 8
  /// The application's processing time per uncompressed MiB, at most one minute.
  public var timePerMiB = Duration.zero

  /// Creates the default settings.
  public init() {}
}

/// A state machine for an application that follows a ``ReadPlan``. Its node asks which blocks it
/// needs, fetches them, and reports their arrival.
///
/// The reader consumes blocks in order, stalls when the next one is missing, and reads ahead within
/// its limits. It never requests a block that it has or is already waiting for.
public struct SimulatedReader: Sendable {
  private enum BlockState: Equatable {
    case absent
    case asked
    /// The block has arrived and has not been consumed yet.
    case new(ReadSource)
    /// The MDS has sent the block to the client, so that it is gone once it is consumed.
    case uncached
    case used
  }

  private let plan: ReadPlan
  private let set: FileSet
  private let settings: ReaderSettings
  private var states: [BlockState]
  /// The next step to consume.
  private var position = 0
  /// The next step to request, never before ``position``.
  private var ahead = 0
  /// The uncompressed bytes from ``position`` up to ``ahead``.
  private var aheadBytes = 0
  /// The exchange's current limit on `aheadBytes`.
  var windowBytes = Int.max
  /// The first step in the file of ``position``.
  private var fileStart = 0
  private var inFlightCount = 0
  private var busyUntil: Int64 = 0
  private var waitingSince: Int64?
  /// The total wait for awaited steps, during which the application's own time stood still.
  private var pausedNanoseconds: Int64 = 0

  /// The start time on the cluster's clock, or nil if the reader has not started.
  public private(set) var startedNanoseconds: Int64?
  /// The time at which the last block was consumed, or nil until then.
  public private(set) var finishedNanoseconds: Int64?
  /// The longest completed stall.
  public private(set) var longestStallNanoseconds: Int64 = 0
  /// The total duration of all stalls.
  public private(set) var stalledNanoseconds: Int64 = 0
  /// The duration of each stall, in order.
  public private(set) var stalls: [Int64] = []
  /// The end time of each stall.
  private var stallEnds: [Int64] = []
  /// The uncompressed bytes consumed, indexed by the raw value of ``ReadSource``. Repeated reads
  /// count as local cache hits.
  public private(set) var usedBytes = [Int](repeating: 0, count: ReadSource.allCases.count)

  /// Creates a reader that has not started.
  public init(_ plan: ReadPlan, of set: FileSet, _ settings: ReaderSettings) {
    self.plan = plan
    self.set = set
    self.settings = settings
    states = Array(repeating: .absent, count: set.blockCount)
  }

  /// The reader's requests to its node.
  public struct Needs: Hashable, Sendable {
    /// The blocks to fetch now, most urgent first.
    public var blocks: [Int] = []
    /// When to call `advance` again if no block arrives first, or nil if only an arrival matters.
    public var againAtNanoseconds: Int64?
  }

  /// Returns the longest stall, including one that is in progress.
  public func longestStallNanoseconds(at now: Int64) -> Int64 {
    max(longestStallNanoseconds, waitingSince.map { now - $0 } ?? 0)
  }

  /// Returns the longest stall that had not ended by `moment`.
  public func longestStallNanoseconds(at now: Int64, after moment: Int64) -> Int64 {
    zip(stalls, stallEnds).reduce(waitingSince.map { now - $0 } ?? 0) { longest, stall in
      stall.1 > moment ? max(longest, stall.0) : longest
    }
  }

  /// The block that the reader is stalled on, or nil.
  public var neededBlock: Int? {
    guard waitingSince != nil, position < plan.steps.count else { return nil }
    return Int(plan.steps[position].block)
  }

  /// The number of completed stalls.
  public var stallCount: Int { stalls.count }

  /// The number of completed reads.
  public var readCount: Int { position }

  /// Returns whether a block is available.
  public func has(_ block: Int) -> Bool {
    switch states[block] {
    case .absent, .asked: false
    case .new, .uncached, .used: true
    }
  }

  /// Consumes the available blocks and returns new requests. The first call starts the reader.
  public mutating func advance(nowNanoseconds now: Int64) -> Needs {
    let start = startedNanoseconds ?? now
    startedNanoseconds = start
    var needs = Needs()
    needs.againAtNanoseconds = use(now, start)
    ask(now, start, &needs)
    return needs
  }

  /// Records the arrival of a block.
  /// - Returns: false if it is a duplicate.
  @discardableResult
  public mutating func arrived(_ block: Int, from source: ReadSource = .mds, isCached: Bool = true)
    -> Bool
  {
    switch states[block] {
    case .new, .uncached, .used: return false
    case .asked: inFlightCount -= 1
    case .absent: break
    }
    states[block] = isCached ? .new(source) : .uncached
    return true
  }

  /// Records that a block was evicted. The reader requests it again if it is needed.
  public mutating func evicted(_ block: Int) {
    guard has(block) else { return }
    states[block] = .absent
    ahead = position
    aheadBytes = 0
  }

  /// Records that a request failed. The reader requests the block again in order.
  public mutating func failed(_ block: Int) {
    guard states[block] == .asked else { return }
    states[block] = .absent
    inFlightCount -= 1
    ahead = position
    aheadBytes = 0
  }

  /// Consumes the available blocks. Returns when to continue, or nil if stalled or finished.
  private mutating func use(_ now: Int64, _ start: Int64) -> Int64? {
    while position < plan.steps.count {
      if busyUntil > now { return busyUntil }
      let step = plan.steps[position]
      let due = start + pausedNanoseconds + step.notBeforeNanoseconds
      if due > now { return due }
      guard has(Int(step.block)) else {
        waitingSince = waitingSince ?? now
        return nil
      }
      consume(step, now)
      busyUntil = now + (settings.timePerMiB.wholeNanoseconds * Int64(step.bytes)) >> 20
      position += 1
      if position < plan.steps.count, file(ofStep: position) != file(ofStep: fileStart) {
        fileStart = position
      }
      if ahead < position {
        ahead = position
      } else {
        aheadBytes -= Int(step.bytes)
      }
    }
    if busyUntil > now { return busyUntil }
    finishedNanoseconds = finishedNanoseconds ?? now
    return nil
  }

  /// Reads from an available block, which ends a stall.
  private mutating func consume(_ step: ReadPlan.Step, _ now: Int64) {
    let isCached = states[Int(step.block)] != .uncached
    var source = isCached ? ReadSource.cache : .mds
    if case .new(let sender) = states[Int(step.block)] { source = sender }
    usedBytes[Int(source.rawValue)] += Int(step.bytes)
    states[Int(step.block)] = isCached ? .used : .absent
    guard let since = waitingSince else { return }
    waitingSince = nil
    longestStallNanoseconds = max(longestStallNanoseconds, now - since)
    stalledNanoseconds += now - since
    if step.isAwaited { pausedNanoseconds += now - since }
    stalls.append(now - since)
    stallEnds.append(now)
  }

  /// Marks a block as requested. Returns false if it has arrived or was requested before.
  private mutating func request(_ block: Int) -> Bool {
    guard states[block] == .absent else { return false }
    states[block] = .asked
    inFlightCount += 1
    return true
  }

  private func file(ofStep step: Int) -> Int { set.file(of: Int(plan.steps[step].block)) }

  /// Requests the needed block and the read-ahead window.
  private mutating func ask(_ now: Int64, _ start: Int64, _ needs: inout Needs) {
    let isPaused = position < plan.steps.count && plan.steps[position].isAwaited
    let ownTime = (isPaused ? waitingSince ?? now : now) - start - pausedNanoseconds
    while ahead < plan.steps.count, inFlightCount < max(1, settings.inFlightLimit) {
      let step = plan.steps[ahead]
      if ahead > position {
        let isInFile = set.file(of: Int(step.block)) == file(ofStep: position)
        guard aheadBytes + Int(step.bytes) <= min(settings.readAheadBytes, windowBytes),
          isInFile && ahead - position <= 4 << min(20, 2 * (position - fileStart))
            || settings.acrossFiles
        else { return }
      }
      guard step.notBeforeNanoseconds <= ownTime else { return }
      if request(Int(step.block)) { needs.blocks.append(Int(step.block)) }
      ahead += 1
      aheadBytes += Int(step.bytes)
    }
  }
}
