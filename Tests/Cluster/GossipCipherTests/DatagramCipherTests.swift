import Foundation
import Support
import Testing

@testable import GossipCipher

private let keyA = [UInt8](repeating: 0xa, count: DatagramCipher.keyBytes)
private let keyB = [UInt8](repeating: 0xb, count: DatagramCipher.keyBytes)
private let keyC = [UInt8](repeating: 0xc, count: DatagramCipher.keyBytes)

/// Returns the endpoint of node `index`.
private func endpoint(_ index: Int, port: UInt16 = 7946) -> GossipEndpoint {
  let address: [UInt8] = [10, UInt8(index >> 8 & 0xff), UInt8(index & 0xff), 1]
  guard let endpoint = GossipEndpoint(address: address, port: port) else {
    preconditionFailure("four bytes are an address")
  }
  return endpoint
}

/// Returns the shortest payload that can trigger a hello.
private func words(_ number: UInt8) -> [UInt8] { [UInt8](repeating: number, count: 8) }

/// Ciphers connected by a lossless network that records every datagram.
private final class CipherNetwork {
  var ciphers: [DatagramCipher] = []
  var random = SplitMix64(seed: 1)
  var now: Instant = .zero
  /// Every datagram: sender, receiver, bytes.
  var sent: [(from: Int, to: Int, bytes: [UInt8])] = []

  init(_ keys: [[UInt8]]..., tableLimit: Int = 100) throws {
    for keys in keys {
      ciphers.append(try DatagramCipher(keys: keys, tableLimit: tableLimit, random: &random))
    }
  }

  /// Sends a payload and delivers all resulting datagrams.
  /// - Returns: the payloads that were decrypted.
  func send(_ payload: [UInt8], from: Int, to: Int) -> [[UInt8]] {
    guard let datagram = ciphers[from].encrypt(payload, to: endpoint(to)) else { return [] }
    return deliver(datagram, from: from, to: to)
  }

  func deliver(_ datagram: [UInt8], from: Int, to: Int) -> [[UInt8]] {
    sent.append((from, to, datagram))
    switch open(datagram, from: from, at: to) {
    case .opened(let payload): return [payload]
    case .send(let answer, let target):
      #expect(target == endpoint(from))
      return deliver(answer, from: to, to: from)
    case .echoed, .refused: return []
    }
  }

  func open(_ datagram: [UInt8], from: Int, at to: Int) -> DatagramCipher.OpenResult {
    ciphers[to].open(datagram, from: endpoint(from), now: now, random: &random)
  }

  func refused(_ index: Int) -> [DatagramRejection: UInt64] { ciphers[index].statistics.refused }
}

@Suite struct DatagramCipherTests {
  @Test("a question in the released format is decrypted and gets a hello")
  func sample() throws {
    let text = "UDJHEjvBsv0AAAAAAAAABQAAAAAAAAABAAAAAAAAAACzzUDCn4GtbdvgQSWtSSEKITNchY24SF4="
    let question = Array(try #require(Data(base64Encoded: text)))
    guard case .send(let hello, _) = try CipherNetwork([keyA]).open(question, from: 1, at: 0) else {
      Issue.record("no reply")
      return
    }
    #expect(hello.starts(with: [0x50, 0x32, 0x47, 0x13]))
    #expect(hello[24..<32] == question[8..<16])
  }

  @Test("an echo request is answered once, by holders of the key only")
  func echo() throws {
    let network = try CipherNetwork([keyA], [keyA], [keyB])
    let made = network.ciphers[0].echoRequest(to: endpoint(1))
    let request = try #require(made)
    #expect(network.open(request, from: 0, at: 2) == .refused(.unknownKey))
    guard case .send(let reply, _) = network.open(request, from: 0, at: 1) else {
      Issue.record("no reply")
      return
    }
    #expect(network.open(reply, from: 1, at: 0) == .echoed(endpoint(1)))
    #expect(network.open(reply, from: 1, at: 0) == .refused(.replayed))
  }

  @Test("at least one key is required, and each must be 32 bytes long")
  func keys() {
    var random = SplitMix64(seed: 1)
    #expect(throws: DatagramCipherError.noKeys) { try DatagramCipher(keys: [], random: &random) }
    #expect(throws: DatagramCipherError.keyLength(31)) {
      try DatagramCipher(keys: [keyA, [UInt8](repeating: 0, count: 31)], random: &random)
    }
  }

  @Test("only the first payload needs a hello; later payloads and replies need none")
  func hello() throws {
    let network = try CipherNetwork([keyA], [keyA])
    #expect(network.send([1, 2, 3], from: 0, to: 1) == [[1, 2, 3]])
    #expect(network.sent.count == 3)
    #expect(network.send(words(4), from: 0, to: 1) == [words(4)])
    #expect(network.send([], from: 1, to: 0) == [[]])
    #expect(network.sent.count == 5)
    #expect(network.refused(0).isEmpty && network.refused(1).isEmpty)
  }

  @Test("payloads are encrypted, and equal payloads produce different ciphertexts")
  func encrypted() throws {
    let network = try CipherNetwork([keyA], [keyA])
    let payload = [UInt8](repeating: 0x41, count: 64)
    for _ in 0..<2 { _ = network.send(payload, from: 0, to: 1) }
    let last = network.sent.suffix(2).map { Array($0.bytes.dropFirst(32)) }
    #expect(last[0] != last[1])
    for datagram in network.sent {
      #expect(
        !datagram.bytes.indices.contains { datagram.bytes[$0...].starts(with: payload[..<4]) })
    }
  }

  @Test("no datagram is longer than 1,400 bytes, and longer payloads are not sent")
  func length() throws {
    let network = try CipherNetwork([keyA], [keyA])
    let largest = [UInt8](repeating: 1, count: DatagramCipher.payloadLimitBytes)
    #expect(network.send(largest, from: 0, to: 1) == [largest])
    #expect(network.sent.map(\.bytes.count).max() == 1400)
    #expect(network.send(largest + [1], from: 0, to: 1).isEmpty)
    #expect(network.ciphers[0].statistics.tooLong == 1)
  }

  @Test("a replayed datagram is rejected, also after later ones")
  func replay() throws {
    let network = try CipherNetwork([keyA], [keyA])
    for number: UInt8 in 0..<10 { _ = network.send(words(number), from: 0, to: 1) }
    let payloads = network.sent.filter { $0.to == 1 }.dropFirst()
    for datagram in payloads {
      #expect(network.open(datagram.bytes, from: 0, at: 1) == .refused(.replayed))
    }
    #expect(network.refused(1) == [.replayed: 10])
  }

  @Test("a replayed conversation has no effect after the receiver restarts")
  func recording() throws {
    let network = try CipherNetwork([keyA], [keyA])
    for number: UInt8 in 0..<10 { _ = network.send(words(number), from: 0, to: 1) }
    let recorded = network.sent
    network.ciphers[1] = try DatagramCipher(keys: [keyA], random: &network.random)
    let session = network.ciphers[1]
    for datagram in recorded where datagram.to == 1 {
      guard case .send(let answer, endpoint(0)) = network.open(datagram.bytes, from: 0, at: 1)
      else {
        Issue.record("not a hello")
        continue
      }
      #expect(answer.count <= datagram.bytes.count)
    }
    #expect(network.ciphers[1].statistics.opened == session.statistics.opened)
    #expect(network.refused(1)[.unbound] == 10)
  }

  @Test("after the receiver restarts, a payload arrives once, after one hello")
  func receiverRestarts() throws {
    let network = try CipherNetwork([keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    network.ciphers[1] = try DatagramCipher(keys: [keyA], random: &network.random)
    let before = network.sent.count
    #expect(network.send(words(2), from: 0, to: 1) == [words(2)])
    #expect(network.sent.count == before + 3)
    #expect(network.send(words(3), from: 0, to: 1) == [words(3)])
    #expect(network.sent.count == before + 4)
  }

  @Test("a restarted sender's datagrams are accepted")
  func senderRestarts() throws {
    let network = try CipherNetwork([keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    network.ciphers[0] = try DatagramCipher(keys: [keyA], random: &network.random)
    #expect(network.send(words(2), from: 0, to: 1) == [words(2)])
    #expect(network.send(words(3), from: 1, to: 0) == [words(3)])
  }

  @Test("another cluster's datagrams are rejected without a reply")
  func wrongKey() throws {
    let network = try CipherNetwork([keyA], [keyB])
    #expect(network.send(words(1), from: 0, to: 1).isEmpty)
    #expect(network.sent.count == 1)
    #expect(network.refused(1) == [.unknownKey: 1])
  }

  @Test("a datagram with a known key ID but a different key is rejected as forged")
  func keyID() throws {
    let network = try CipherNetwork([keyA], [keyB])
    var datagram = network.ciphers[0].encrypt([1], to: endpoint(1)) ?? []
    let other = network.ciphers[1].encrypt([1], to: endpoint(0)) ?? []
    datagram.replaceSubrange(4..<8, with: other[4..<8])
    #expect(network.open(datagram, from: 0, at: 1) == .refused(.forged))
  }

  @Test("a modified, truncated or extended datagram is rejected")
  func tampering() throws {
    let network = try CipherNetwork([keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    let datagram = network.ciphers[0].encrypt([1, 2, 3, 4, 5, 6, 7, 8], to: endpoint(1)) ?? []
    var sent = 0
    for index in datagram.indices {
      for bit in 0..<8 {
        var changed = datagram
        changed[index] ^= 1 << UInt8(bit)
        if case .opened = network.open(changed, from: 0, at: 1) {
          Issue.record("bit \(bit) of byte \(index)")
        }
        sent += 1
      }
    }
    for count in 0..<datagram.count {
      if case .opened = network.open(Array(datagram[..<count]), from: 0, at: 1) {
        Issue.record("cut to \(count)")
      }
      sent += 1
    }
    if case .opened = network.open(datagram + [0], from: 0, at: 1) { Issue.record("longer") }
    #expect(network.refused(1).values.reduce(0, +) == UInt64(sent) + 1)
    #expect(network.ciphers[1].statistics.hellosSent == 1)
    #expect(network.open(datagram, from: 0, at: 1) == .opened([1, 2, 3, 4, 5, 6, 7, 8]))
  }

  @Test("a member rejects its own reflected datagrams")
  func reflection() throws {
    let network = try CipherNetwork([keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    for datagram in network.sent where datagram.from == 0 {
      #expect(network.open(datagram.bytes, from: 1, at: 0) == .refused(.reflected))
    }
  }

  @Test("a hello gets no reply, and an unsolicited one is rejected")
  func unasked() throws {
    let network = try CipherNetwork([keyA], [keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    let hello = network.sent[1].bytes
    // Deliver it to another member, and to the requester after a restart.
    #expect(network.open(hello, from: 1, at: 2) == .refused(.unbound))
    network.ciphers[0] = try DatagramCipher(keys: [keyA], random: &network.random)
    #expect(network.open(hello, from: 1, at: 0) == .refused(.unbound))
    // Deliver a delayed hello after 300 later datagrams have been sent.
    let late = try CipherNetwork([keyA], [keyA])
    let question = late.ciphers[0].encrypt([1], to: endpoint(1)) ?? []
    guard case .send(let held, _) = late.open(question, from: 0, at: 1) else {
      Issue.record("no hello")
      return
    }
    for _ in 0..<300 { _ = late.ciphers[0].encrypt([2], to: endpoint(2)) }
    #expect(late.open(held, from: 1, at: 0) == .refused(.unasked))
  }

  @Test("hellos are rate-limited and no larger than the datagrams that cause them")
  func amplification() throws {
    let network = try CipherNetwork([keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    let recorded = network.sent.filter { $0.to == 1 }.map(\.bytes)
    network.ciphers[1] = try DatagramCipher(
      keys: [keyA], hellosPerSecond: 100, random: &network.random)
    var (bytesIn, bytesOut, replies) = (0, 0, 0)
    for round in 0..<1000 {
      let datagram = recorded[round % recorded.count]
      bytesIn += datagram.count
      if case .send(let answer, _) = network.open(datagram, from: round % 50, at: 1) {
        replies += 1
        bytesOut += answer.count
        #expect(answer.count <= datagram.count)
      }
    }
    #expect(replies <= 100 && bytesOut < bytesIn)
    network.now = .seconds(1)
    #expect(network.refused(1)[.unbound] ?? 0 >= 900)
    if case .send = network.open(recorded[0], from: 0, at: 1) {
    } else {
      Issue.record("no hello a second later")
    }
  }

  @Test("a key is rotated node by node without losing datagrams")
  func rotation() throws {
    let network = try CipherNetwork([keyA], [keyA], [keyA])
    func talk(_ step: String) {
      for from in 0..<3 {
        for to in 0..<3 where from != to {
          #expect(
            network.send(words(9), from: from, to: to) == [words(9)], "\(step): \(from) to \(to)")
        }
      }
    }
    talk("before")
    for keys in [[keyA, keyB], [keyB, keyA], [keyB], [keyB, keyC]] {
      for index in 0..<3 {
        try network.ciphers[index].rotate(keys: keys)
        talk("\(keys.map { $0[0] }) on \(index)")
      }
    }
    #expect((0..<3).allSatisfy { network.refused($0).isEmpty })
    // The old key is no longer accepted.
    let stranger = try DatagramCipher(keys: [keyA], random: &network.random)
    network.ciphers[2] = stranger
    #expect(network.send(words(1), from: 2, to: 0).isEmpty)
    #expect(network.refused(0) == [.unknownKey: 1])
  }

  @Test("a sender keeps its window when it changes its key")
  func rotationKeepsWindow() throws {
    let network = try CipherNetwork([keyA, keyB], [keyA, keyB])
    _ = network.send(words(1), from: 0, to: 1)
    let old = network.sent.last?.bytes ?? []
    try network.ciphers[0].rotate(keys: [keyB, keyA])
    #expect(network.send(words(2), from: 0, to: 1) == [words(2)])
    #expect(network.open(old, from: 0, at: 1) == .refused(.replayed))
  }

  @Test("a full sender table starts a new session, and old datagrams stay invalid")
  func fullTable() throws {
    let network = try CipherNetwork([keyA], [keyA], tableLimit: 4)
    #expect(network.send(words(1), from: 0, to: 1) == [words(1)])
    let old = network.sent.last?.bytes ?? []
    for number in 2..<9 {
      let next = try DatagramCipher(keys: [keyA], random: &network.random)
      network.ciphers.append(next)
      #expect(network.send(words(2), from: number, to: 1) == [words(2)])
    }
    #expect(network.ciphers[1].statistics.sessionsRenewed >= 1)
    let before = network.ciphers[1].statistics.opened
    _ = network.open(old, from: 0, at: 1)
    #expect(network.ciphers[1].statistics.opened == before)
    #expect(network.send(words(3), from: 0, to: 1) == [words(3)])
  }

  @Test("an active sender keeps its session and replay window when others fill the table")
  func activeSenderSurvives() throws {
    let network = try CipherNetwork([keyA], [keyA], tableLimit: 4)
    #expect(network.send(words(1), from: 0, to: 1) == [words(1)])
    let first = network.sent.last?.bytes ?? []
    for number in 2..<12 {
      let next = try DatagramCipher(keys: [keyA], random: &network.random)
      network.ciphers.append(next)
      _ = network.send(words(2), from: number, to: 1)
      let count = network.sent.count
      #expect(network.send(words(3), from: 0, to: 1) == [words(3)])
      #expect(network.sent.count == count + 1)
    }
    #expect(network.ciphers[1].statistics.sessionsRenewed >= 2)
    #expect(network.open(first, from: 0, at: 1) == .refused(.replayed))
  }

  @Test("an evicted sender's datagrams cannot be replayed, even after it has returned")
  func evictedSender() throws {
    let network = try CipherNetwork([keyA], [keyA], tableLimit: 4)
    _ = network.send(words(1), from: 0, to: 1)
    let recorded = network.sent.last?.bytes ?? []
    for number in 2..<7 {
      let next = try DatagramCipher(keys: [keyA], random: &network.random)
      network.ciphers.append(next)
      _ = network.send(words(2), from: number, to: 1)
    }
    #expect(network.send(words(3), from: 0, to: 1) == [words(3)])
    #expect(network.open(recorded, from: 0, at: 1) != .opened(words(1)))
  }

  @Test("10,000 random datagrams are counted and have no effect")
  func noise() throws {
    let network = try CipherNetwork([keyA], [keyA])
    _ = network.send(words(1), from: 0, to: 1)
    let head = network.sent.last?.bytes.prefix(32) ?? []
    for round in 0..<10_000 {
      let count = Int.random(in: 0..<120, using: &network.random)
      var bytes = (0..<count).map { _ in UInt8.random(in: 0...255, using: &network.random) }
      if round.isMultiple(of: 4) { bytes = head + bytes }
      guard case .refused = network.open(bytes, from: 2, at: 1) else {
        Issue.record("round \(round)")
        return
      }
    }
    #expect(network.refused(1).values.reduce(0, +) == 10_000)
    #expect(network.send(words(2), from: 0, to: 1) == [words(2)])
  }
}
