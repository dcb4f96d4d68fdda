import NFSServer
import NFSv4
import NIOCore
import Support
import Testing

@Suite struct GETDEVICEINFOTests {
  private let server = TestServer()

  private func arguments(
    _ deviceid: Deviceid4, type: Layouttype4 = .NFSV4_1_FILES, maxcount: UInt32 = 1 << 20,
    notify: Bitmap4 = Bitmap4(0b110)
  ) -> GETDEVICEINFO4args {
    GETDEVICEINFO4args(
      deviceId: deviceid, layoutType: type, maxcount: maxcount, notifyTypes: notify)
  }

  /// Gets a layout for a new file and returns its device ID.
  private func device(_ client: TestClient) throws -> Deviceid4 {
    let file = server.tree.add("file")
    return try client.layout(file, try client.open(file).stateid).files().deviceid
  }

  @Test("an unknown device, another instance's device or another layout type is refused")
  func refusals() throws {
    try server.addPeer()
    let client = try TestClient(server)
    let deviceid = try device(client)
    let gone = Deviceid4(high: deviceid.high, low: deviceid.low + 1)
    let previous = Deviceid4(high: deviceid.high ^ 1 << 32, low: deviceid.low)
    for (arguments, expected) in [
      (arguments(gone), Nfsstat4.NFS4ERR_NOENT), (arguments(previous), .NFS4ERR_NOENT),
      (arguments(deviceid, type: .FLEX_FILES), .NFS4ERR_UNKNOWN_LAYOUTTYPE),
    ] {
      #expect(status { try client.run(GETDEVICEINFO.self, arguments) } == expected)
    }
  }

  @Test("if the selected data server has left, the next best one is selected")
  func left() throws {
    let peer = try TestClient(server, "peer")
    let stateid = try peer.register(9).stateid
    let client = try TestClient(server, address: [10, 0, 0, 9])
    let deviceid = try device(client)
    try TestClient(server, "other").register(8)
    try peer.run(UNREGISTER_DS.self, UNREGISTER_DS4args(stateid: stateid))
    let resok = try client.run(GETDEVICEINFO.self, arguments(deviceid))
    let list = try NfsvFileLayoutDsAddr4(xdr: resok.deviceAddr.addrBody)
    #expect(list.multipathDsList == [[.tcp("10.0.0.8.8.1")]] && list.stripeIndices == [0])
  }

  @Test("NFS4ERR_TOOSMALL reports a size with which the request succeeds")
  func tooSmall() throws {
    try server.addPeer()
    let client = try TestClient(server)
    let deviceid = try device(client)
    let reply = server.reply(
      client.request { $0.append(GETDEVICEINFO.self, arguments(deviceid, maxcount: 10)) },
      caller: client.caller, connection: client.connection)
    var bytes = try #require(reply)
    var results = try CompoundResults(bytes)
    #expect(results.status == .NFS4ERR_TOOSMALL)
    _ = try results.next(SEQUENCE.self)
    #expect(status { _ = try results.next(GETDEVICEINFO.self) } == .NFS4ERR_TOOSMALL)
    try results.finish()
    bytes.moveReaderIndex(to: bytes.writerIndex - 4)
    let said = bytes.readInteger(as: UInt32.self)
    let needed = try #require(said)
    #expect(needed > 10)
    #expect(throws: Never.self) {
      try client.run(GETDEVICEINFO.self, arguments(deviceid, maxcount: needed))
    }
    #expect(
      status { try client.run(GETDEVICEINFO.self, arguments(deviceid, maxcount: needed - 1)) }
        == .NFS4ERR_TOOSMALL)
    let none = try client.run(GETDEVICEINFO.self, arguments(deviceid, maxcount: 0))
    #expect(none.deviceAddr.addrBody.readableBytes == 0)
  }

  @Test("the device lists all data servers, and its stripe index selects the chosen one")
  func list() throws {
    var servers: [String: UInt64] = [:]
    for host: UInt8 in 1...5 {
      let peer = try TestClient(server, "peer\(host)")
      servers["10.0.0.\(host).8.1"] = try peer.register(host).deviceid.low
    }
    for host: UInt8 in 1...5 {
      let client = try TestClient(server, "client\(host)", address: [10, 0, 0, host])
      let resok = try client.run(GETDEVICEINFO.self, arguments(try device(client)))
      #expect(resok.notification == Bitmap4(0b110))
      let list = try NfsvFileLayoutDsAddr4(xdr: resok.deviceAddr.addrBody)
      let texts = list.multipathDsList.map {
        $0.map { String(decoding: $0.addr, as: UTF8.self) }
      }
      #expect(Set(texts) == Set(servers.keys.map { [$0] }))
      try #require(list.stripeIndices.count == 1)
      #expect(texts[Int(list.stripeIndices[0])] == ["10.0.0.\(host).8.1"])
    }
  }

  @Test("addresses of the client's own address family are listed first")
  func families() throws {
    try TestClient(server, "peer").register(["fd00::8.8.1", "10.0.0.8.8.1"])
    for (address, first) in [
      ([10, 0, 0, 1], "tcp"), (Array(repeating: 1, count: 16), "tcp6"),
    ] as [([UInt8], String)] {
      let client = try TestClient(server, "client by \(first)", address: HostAddress(address))
      let resok = try client.run(GETDEVICEINFO.self, arguments(try device(client)))
      let list = try NfsvFileLayoutDsAddr4(xdr: resok.deviceAddr.addrBody)
      #expect(list.multipathDsList[0].map(\.netid).first == Array(first.utf8))
      #expect(list.multipathDsList[0].count == 2)
    }
  }

  @Test("only the requested notifications are promised")
  func notifications() throws {
    try server.addPeer()
    let client = try TestClient(server)
    let deviceid = try device(client)
    for (asked, given) in [
      (Bitmap4(), Bitmap4()), (Bitmap4(0b010), Bitmap4(0b010)), (Bitmap4(.max), Bitmap4(0b110)),
    ] {
      let resok = try client.run(GETDEVICEINFO.self, arguments(deviceid, notify: asked))
      #expect(resok.notification == given)
    }
  }

  @Test("the device lists at most 256 data servers, including the chosen one")
  func many() throws {
    for number in 0..<300 {
      let peer = try TestClient(server, "peer\(number)")
      server.prove(peer.connection)
      try peer.run(
        REGISTER_DS.self, .test(addresses: ["10.1.\(number / 200).\(number % 200 + 1).8.1"]))
    }
    for host: UInt8 in [1, 77, 200] {
      let client = try TestClient(server, "client\(host)", address: [10, 1, 0, host])
      let resok = try client.run(GETDEVICEINFO.self, arguments(try device(client)))
      let list = try NfsvFileLayoutDsAddr4(xdr: resok.deviceAddr.addrBody)
      #expect(list.multipathDsList.count == 256)
      let chosen = list.multipathDsList[Int(try #require(list.stripeIndices.first))]
      #expect(chosen == [.tcp("10.1.0.\(host).8.1")])
    }
  }

  @Test("the device ID changes when the set of data servers changes")
  func generations() throws {
    try server.addPeer()
    let client = try TestClient(server, address: [10, 0, 0, 9])
    let first = try device(client)
    #expect(try device(client) == first)
    try TestClient(server, "other").register(8)
    let second = try device(client)
    #expect(second != first && second.low == first.low)
    #expect(throws: Never.self) { try client.run(GETDEVICEINFO.self, arguments(first)) }
  }
}
