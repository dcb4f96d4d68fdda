import LoadGenerator
import NFSClient
import NFSv4
import Support

/// Compares reading uncached files through a peer with reading them from the MDS. Each file is read
/// once.
public struct ColdCost: Sendable {
  /// The metadata server.
  public var server: ServerAddress
  /// The directory that holds the files. Each file is used for one measurement.
  public var directory: String
  /// The names of the files, by size. Large ones have `largeBytes`. Small ones are served to their
  /// first reader by the MDS itself. Medium ones are just above that threshold.
  public var large: [String]
  public var small: [String]
  public var medium: [String]
  public var largeBytes: Int
  public var verifier: UInt64

  public init(
    server: ServerAddress, directory: String, large: [String], small: [String], medium: [String],
    largeBytes: Int, verifier: UInt64
  ) {
    self.server = server
    self.directory = directory
    self.large = large
    self.small = small
    self.medium = medium
    self.largeBytes = largeBytes
    self.verifier = verifier
  }

  /// Runs the benchmark, blocking the calling thread.
  public func measure() throws -> [Figure] {
    let pairs = stride(from: 0, to: large.count - 1, by: 2)
    let whole = try pairs.map { index in
      try seconds(large[index + 1], .layout, index) / seconds(large[index], .direct, index)
    }
    return [
      Figure(
        "cold_read", "Uncached file, read time through a peer vs from the MDS",
        ratios: whole, must: 1 / 0.95, aim: 1),
      Figure(
        "first_byte", "Uncached 16 KiB file, a stock client's time to first byte vs from the MDS",
        ratios: try firstByte(of: small), aim: 1.05),
      Figure(
        "first_byte_by_peer",
        "Uncached 64 KiB file, time to first byte through a peer vs from the MDS",
        ratios: try firstByte(of: medium), aim: 1.05),
    ]
  }

  /// Returns the time to read a file once.
  private func seconds(_ name: String, _ route: ReadLoad.Route, _ number: Int) throws -> Double {
    let read = ReadLoad(
      path: directory + "/" + name, route: route, readBytes: 1 << 20, access: .sequential,
      connectionCount: 1, slotCount: 8, seconds: 60)
    let load = try read.prepare(
      server, as: ClientIdentity(name: "cold-\(route)-\(number)", verifier: verifier), copy: nil)
    load.plan.warmupSeconds = 0
    load.plan.turnLimit = largeBytes >> 20
    let start = monotonicNanoseconds()
    _ = try load.run()
    return Double(monotonicNanoseconds() - start) / 1e9
  }

  /// Measures OPEN plus the first READ on established sessions. Returns ratios of the time as a
  /// stock client reads, through a layout if the server asks for that, to the time without a
  /// layout.
  private func firstByte(of names: [String]) throws -> [Double] {
    guard let first = names.first else { return [] }
    let identity = ClientIdentity(name: "first-byte-\(first)", verifier: verifier)
    let client = PlainClient(server, as: identity)
    let session = try client.session(slotCount: 1)
    let folder = try session.lookup(directory)
    let known = try session.layout(of: try session.open(first, in: folder))
    let peer = try PlainClient(known.server, as: identity, role: .data).session(slotCount: 1)
    var times: (direct: [Double], layout: [Double]) = ([], [])
    for (index, name) in names.dropFirst().enumerated() {
      let start = monotonicNanoseconds()
      if index % 2 == 0 {
        let file = try session.open(name, in: folder)
        try session.read(file.handle, file.stateid)
      } else {
        let (file, handle) = try session.openWithLayout(name, in: folder)
        if let handle {
          try peer.read(handle, file.stateid)
        } else {
          try session.read(file.handle, file.stateid)
        }
      }
      let seconds = Double(monotonicNanoseconds() - start) / 1e9
      if index % 2 == 0 { times.direct.append(seconds) } else { times.layout.append(seconds) }
    }
    return zip(times.layout, times.direct).map { $0 / $1 }
  }
}

extension PlainSession {
  /// Reads the first 4 KiB of a file.
  public func read(_ handle: NfsFh4, _ stateid: Stateid4) throws {
    try call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: handle))
      builder.append(
        READ.self,
        READ4args(stateid: Stateid4(seqid: 0, other: stateid.other), offset: 0, count: 4096))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      _ = try results.next(READ.self)
    }
  }

  /// Opens a file as a stock client does, with LAYOUTGET in the same COMPOUND.
  /// - Returns: the open file and its filehandle on the data server. The handle is nil if the file
  ///   should be read from the MDS.
  func openWithLayout(
    _ name: String, in directory: NfsFh4
  ) throws -> (OpenFile, handle: NfsFh4?) {
    let (file, layouts) = try call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(OPEN.self, Self.open(name, owner: "load"))
      builder.append(GETFH.self, Void4())
      builder.append(
        GETATTR.self, GETATTR4args(attrRequest: PnfsClient.asked))
      builder.append(LAYOUTGET.self, PnfsClient.layoutget(.current))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      let stateid = try results.next(OPEN.self).stateid
      let handle = try results.next(GETFH.self).object.detached()
      let attributes = try results.attributes()
      let size = attributes.size ?? 0
      let file = OpenFile(handle: handle, stateid: stateid, size: size)
      if size < attributes.layoutBytes { return (file, [Layout4]?.none) }
      return (file, try results.next(LAYOUTGET.self).layout)
    }
    guard let layouts else { return (file, nil) }
    guard let body = layouts.first?.content.body else {
      throw ClientError.unusable("the layout is empty")
    }
    return (file, try NfsvFileLayout4(xdr: body).fhList.first ?? file.handle)
  }
}
