import ClusterWire
import Glibc
import Lab
import NFSClient
import NFSv4
import NIOCore
import NodeIdentity
import ONCRPC
import RawNFS
import Support
import Testing

extension ProcessTests {
  @Suite("Bad input from the network", .timeLimit(.minutes(2)))
  struct BadInputTests {
    /// The resident bytes that a daemon may gain while it receives invalid input.
    static let growthLimit = 32 << 20

    private func null(xid: UInt32 = 1) -> RPCCall {
      RPCCall(
        xid: xid, prog: NFS4.program, vers: NFS4.version, proc: NFS4.PROC_NULL,
        arguments: ByteBuffer())
    }

    /// Returns valid requests of every kind, each in its own slot.
    private static func requests(_ barrage: Barrage, _ handle: NfsFh4, _ stateid: Stateid4)
      -> [ByteBuffer]
    {
      let client = barrage.client
      var slot = -1
      func compound(_ build: (inout CompoundBuilder) -> Void) -> ByteBuffer {
        slot += 1
        return barrage.request(slot: slot, build)
      }
      func alone<Op: NfsOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) -> ByteBuffer {
        var builder = CompoundBuilder(tag: Array("tag".utf8), minorversion: 1)
        builder.append(operation, arguments)
        return client.call(builder.finish()).record
      }
      let root = Void4()
      let codes = KeyCodes1([[UInt8](repeating: 5, count: 32)])
      let attributes = Bitmap4(0xffff_ffff, 0xffff_ffff, 0xffff_ffff)
      let other = RawClient.parameters(ClientOwner4(verifier: 3, ownerid: Array("other".utf8)))
      return [
        alone(EXCHANGE_ID.self, other.exchangeId),
        alone(CREATE_SESSION.self, other.createSession(client.clientid, sequence: 2)),
        compound { $0.append(PUTROOTFH.self, root) },
        compound {
          $0.append(PUTFH.self, PUTFH4args(object: handle))
          $0.append(READ.self, READ4args(stateid: stateid, offset: 4096, count: 8192))
        },
        compound {
          $0.append(PUTROOTFH.self, root)
          $0.append(LOOKUP.self, LOOKUP4args(objname: Array("small".utf8)))
          $0.append(GETFH.self, root)
          $0.append(GETATTR.self, GETATTR4args(attrRequest: attributes))
        },
        compound {
          $0.append(PUTROOTFH.self, root)
          $0.append(OPEN.self, client.opening("small"))
          $0.append(GETATTR.self, GETATTR4args(attrRequest: attributes))
        },
        compound {
          $0.append(PUTROOTFH.self, root)
          $0.append(
            READDIR.self,
            READDIR4args(
              cookie: 0, cookieverf: 0, dircount: 512, maxcount: 4096, attrRequest: attributes))
        },
        compound {
          $0.append(PUTFH.self, PUTFH4args(object: handle))
          $0.append(LAYOUTGET.self, LAYOUTGET4args(reading: stateid))
        },
        compound { $0.append(REGISTER_DS.self, RawClient.registration(at: "10.77.0.9")) },
        compound {
          $0.append(PROXY_OPEN.self, client.proxyOpening(handle))
        },
        client.connection.blockCall(.CLUSTER_INFO, codes.xdr).record,
        client.connection.blockCall(.JOIN, JOIN1args(request: [1], tokens: codes, name: "node").xdr)
          .record,
        client.connection.blockCall(.FETCH, RawClient.fetching(handle, change: 1).xdr).record,
      ]
    }

    /// Runs `body` against each daemon in turn while a well-behaved client reads from it, and
    /// checks the daemon's resource usage.
    private func besiege(
      _ body: @escaping @Sendable (Cluster, Target) throws -> Void
    ) async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      for (target, daemon) in [(Target.mds, mds), (.peer, peer)] {
        let before = try daemon.residentBytes()
        do {
          try await cluster.withBystander(at: target) {
            try await cluster.stranger.inside { try body(cluster, target) }
          }
        } catch {
          throw LabError("\(target): \(error)\n\(daemon.logTail)")
        }
        let after = try daemon.residentBytes()
        #expect(daemon.isRunning)
        #expect(after - before < Self.growthLimit, "\(target): \(before) → \(after) bytes")
      }
    }

    /// Returns a barrage for the target, with the filehandle and stateid of a file to read.
    private static func barrage(
      _ cluster: Cluster, _ target: Target
    ) throws -> (Barrage, NfsFh4, Stateid4, PeerReader?) {
      let address = cluster.node(of: target).address
      let owner = "barrage at the \(target)"
      let barrage = try Barrage(to: address) { try RawClient(to: address, owner: owner) }
      switch target {
      case .mds:
        let opened = try barrage.client.open("large")
        return (barrage, opened.handle, opened.stateid, nil)
      case .peer:
        let reader = try PeerReader(cluster, owner: owner)
        return (barrage, reader.handle, reader.stateid, reader)
      }
    }

    @Test("a request that is truncated or has any word set to all ones gets a well-formed reply")
    func everyField() async throws {
      try await besiege { cluster, target in
        let (barrage, handle, stateid, reader) = try Self.barrage(cluster, target)
        defer { withExtendedLifetime(reader) {} }
        let count = Self.requests(barrage, handle, stateid).count
        for index in 0..<count {
          try barrage.checkSession()
          let words = Self.requests(barrage, handle, stateid)[index].readableBytes / 4
          for word in 1..<words {
            let record = Self.requests(barrage, handle, stateid)[index]
            try barrage.fire([Mutation.everyWord(of: record)[word - 1]])
          }
          let record = Self.requests(barrage, handle, stateid)[index]
          try barrage.fire(Mutation.everyTruncation(of: record))
        }
      }
    }

    @Test("both daemons keep serving other clients during 10,000 randomly mutated requests")
    func mutations() async throws {
      try await besiege { cluster, target in
        let (barrage, handle, stateid, reader) = try Self.barrage(cluster, target)
        defer { withExtendedLifetime(reader) {} }
        let seed: UInt64 = 20_260_728
        var random = SplitMix64(seed: seed)
        do {
          while barrage.sentCount < 10_000 {
            try barrage.checkSession()
            let requests = Self.requests(barrage, handle, stateid)
            var batch = requests
            for index in batch.indices {
              let other = requests[Int.random(in: 0..<requests.count, using: &random)]
              batch[index] = Mutation.random(of: requests[index], spliced: other, using: &random)
            }
            try barrage.fire(batch)
          }
        } catch {
          throw LabError("seed \(seed), message \(barrage.sentCount): \(error)")
        }
      }
    }

    @Test("any operation number without its arguments gets a well-formed error reply")
    func operations() async throws {
      try await besiege { cluster, target in
        let (barrage, handle, _, reader) = try Self.barrage(cluster, target)
        defer { withExtendedLifetime(reader) {} }
        let numbers =
          Array(0...80 as ClosedRange<UInt32>) + [10_044, 0x5032_5001, 0x5032_5002, .max]
        for number in numbers {
          for tail in [0, 4, 16, 64, 256] {
            let valid = barrage.request(slot: 0) {
              $0.append(PUTFH.self, PUTFH4args(object: handle))
              $0.append(LOOKUP.self, LOOKUP4args(objname: []))
            }
            // The last two words are LOOKUP's number and the length of its name.
            var record = ByteBuffer(bytes: valid.readableBytesView.dropLast(8))
            record.writeInteger(number)
            record.writeRepeatingByte(0, count: tail)
            try barrage.checkSession()
            try barrage.fire([record])
          }
        }
      }
    }

    @Test("the peer protocol tolerates truncated requests and words that are set to all ones")
    func members() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let member = try await RogueMember.join(cluster)
      try await cluster.stranger.inside {
        let address = cluster.mdsNode.address
        let barrage = try Barrage(to: address) {
          let client = try member.client(of: address)
          try client.register(member.registration())
          return client
        }
        let handle = try barrage.client.lookup("large")
        let change = try barrage.client.settledChange(of: handle)
        let operations: [(inout CompoundBuilder) -> Void] = [
          { $0.append(REGISTER_DS.self, member.registration()) },
          { $0.append(PROXY_OPEN.self, barrage.client.proxyOpening(handle)) },
        ]
        let headerBytes = 112
        for operation in operations {
          func record() -> ByteBuffer { barrage.request(slot: 0, operation) }
          let length = record().readableBytes
          for word in headerBytes / 4..<length / 4 {
            try barrage.fire([Mutation.everyWord(of: record())[word - 1]])
          }
          for shorter in headerBytes..<length {
            try barrage.fire([Mutation.everyTruncation(of: record())[shorter]])
          }
          try barrage.fire([record()])
        }
        func fire(_ procedure: BlockProtocol.Procedure, _ body: ByteBuffer) throws {
          try barrage.fire([barrage.client.connection.blockCall(procedure, body).record])
        }
        let file = RawClient.fetching(handle, change: change).file
        let bodies: [(BlockProtocol.Procedure, ByteBuffer)] = [
          (.FETCH, RawClient.fetching(handle, change: change).xdr),
          (.LOCATE, LOCATE1args(file: file, index: 0, excluded: [1, 2]).xdr),
          (.CANCEL, CANCEL1args(file: file, index: 1).xdr),
          (.STATUS, ByteBuffer()),
          (.TRUST, TRUST1args().xdr),
          (.HANDOFF, HANDOFF1args(file: file, indices: [2, 3]).xdr),
          (.BORROW, BORROW1args(digests: [Array(0..<32)], code: Array(0..<16)).xdr),
          (.RENEW, JOIN1args(request: try NodeKey().signingRequest()).xdr),
          (.SYNC, SYNC1(message: ByteBuffer(repeating: 1, count: 40)).xdr),
          (.REPORT_CORRUPT, REPORT_CORRUPT1args(member: 5).xdr),
          (.KEEP, KEEP1args(rules: 1, files: [5]).xdr),
        ]
        for (procedure, body) in bodies {
          // Set each word to all ones. The padding replaces the XID, which the mutation skips.
          var padded = ByteBuffer(integer: UInt32(0))
          padded.writeImmutableBuffer(body)
          for spoilt in Mutation.everyWord(of: padded) {
            try fire(procedure, spoilt.getSlice(at: 4, length: body.readableBytes) ?? body)
          }
          for shorter in Mutation.everyTruncation(of: body)
          where shorter.readableBytes % 4 == 0 {
            try fire(procedure, shorter)
          }
          try fire(procedure, body)
        }
      }
      #expect(mds.isRunning)
    }

    @Test("garbage, partial records and 2 GiB record marks close only their own connection")
    func noRecords() async throws {
      try await besiege { cluster, target in
        let address = cluster.node(of: target).address
        var random = SplitMix64(seed: 7)
        for _ in 0..<300 {
          let connection = try RawConnection(to: address)
          let count = Int.random(in: 8...4096, using: &random)
          // The record mark exceeds the size limit and has the last-fragment bit set. Otherwise the
          // server could wait for more fragments.
          var bytes = [0xff] + (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
          if count % 2 == 0 { bytes.insert(contentsOf: [0x80, 0, 0, 8, 0, 0, 0, 1], at: 0) }
          connection.send(ByteBuffer(bytes: bytes))
          #expect(try connection.isClosedByOtherSide())
        }
        for mark in [0x7fff_ffff, 0xffff_ffff, 0x8020_0001, 0x0020_0001] as [UInt32] {
          let connection = try RawConnection(to: address)
          connection.send(ByteBuffer(integer: mark))
          #expect(try connection.isClosedByOtherSide(), "mark \(mark)")
        }
        // An endless series of empty fragments.
        let endless = try RawConnection(to: address)
        endless.send(ByteBuffer(repeating: 0, count: 4 * 5000))
        #expect(try endless.isClosedByOtherSide())
        // An incomplete record, followed by the end of the stream.
        let half = try RawConnection(to: address)
        let record = RawConnection.marked(null().record)
        half.send(ByteBuffer(bytes: record.readableBytesView.dropLast(4)))
        half.finishSending()
        #expect(try half.isClosedByOtherSide())
      }
    }

    @Test("a record is reassembled from single bytes and from many fragments")
    func pieces() async throws {
      try await besiege { cluster, target in
        let connection = try RawConnection(to: cluster.node(of: target).address)
        let record = null(xid: 5).record
        for byte in RawConnection.marked(record).readableBytesView {
          connection.send(ByteBuffer(bytes: [byte]))
        }
        var fragments = ByteBuffer()
        let bytes = Array(record.readableBytesView)
        for index in bytes.indices {
          fragments.writeInteger(index == bytes.count - 1 ? 0x8000_0001 : UInt32(1))
          fragments.writeBytes([bytes[index]])
        }
        connection.send(fragments)
        for _ in 0..<2 {
          guard let answer = try connection.receiveRecord(),
            case .reply(let reply) = try RPCMessage(record: answer)
          else { throw LabError("no reply") }
          #expect(reply.xid == 5)
          #expect(reply.status == .success)
        }
      }
    }

    @Test("a wrong version, program, procedure or credential gets the matching RPC error")
    func refusals() async throws {
      try await besiege { cluster, target in
        let connection = try RawConnection(to: cluster.node(of: target).address)
        var call = null(xid: 2)
        func expect(_ status: RPCReplyStatus, _ change: (inout RPCCall) -> Void) throws {
          var changed = call
          change(&changed)
          #expect(try connection.call(changed).status == status, "\(target): \(changed)")
        }
        try expect(.success) { _ in }
        try expect(.rpcMismatch(low: 2, high: 2)) { $0.rpcvers = 3 }
        try expect(.rpcMismatch(low: 2, high: 2)) { $0.rpcvers = 0 }
        try expect(.progUnavail) { $0.prog = 100_005 }
        try expect(.progUnavail) { $0.prog = .max }
        // autofs probes the MDS with the NULL of NFSv3.
        try expect(target == .mds ? .success : .progMismatch(low: 4, high: 4)) { $0.vers = 3 }
        try expect(.progMismatch(low: 4, high: 4)) { ($0.vers, $0.proc) = (3, 1) }
        try expect(.progMismatch(low: 4, high: 4)) { $0.vers = .max }
        try expect(.procUnavail) { $0.proc = 2 }
        if target == .mds {
          try expect(.progMismatch(low: 9, high: 9)) {
            $0.prog = BlockProtocol.program
            $0.vers = 1
          }
          try expect(.procUnavail) {
            $0.prog = BlockProtocol.program
            $0.vers = BlockProtocol.versions.upperBound
            $0.proc = 99
          }
          try expect(.garbageArgs) {
            $0.prog = BlockProtocol.program
            $0.vers = BlockProtocol.baseVersion
            $0.proc = 1
          }
        }
        call.proc = NFS4.PROC_COMPOUND
        try expect(.garbageArgs) { _ in }
        for flavor in [2, 3, 6, 390_003, .max] as [UInt32] {
          // RPCSEC_GSS (6) is supported, so its fault is the malformed body.
          try expect(.authError(flavor == 6 ? .AUTH_BADCRED : .AUTH_REJECTEDCRED)) {
            $0.cred = OpaqueAuth(flavor: flavor, body: ByteBuffer(repeating: 0, count: 16))
          }
        }
        for count in [17, 64, 90] {
          let gids = AuthsysParms(uid: 0, gid: 0, gids: .init(repeating: 1, count: count))
          try expect(.authError(.AUTH_BADCRED)) { $0.cred = gids.credential }
        }
        let sixteen = AuthsysParms(uid: 0, gid: 0, gids: .init(repeating: 1, count: 16))
        try expect(.garbageArgs) { $0.cred = sixteen.credential }
        try expect(.authError(.AUTH_BADCRED)) {
          $0.cred = OpaqueAuth(flavor: AuthFlavor.sys, body: ByteBuffer())
        }
        try expect(.authError(.AUTH_BADCRED)) {
          $0.cred = OpaqueAuth(flavor: AuthFlavor.none, body: ByteBuffer(repeating: 0, count: 4))
        }
      }
    }
  }
}
