import AdminAPI
import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import NFSv4
import NIOCore
import Support
import Swarm
import Synchronization
import XDR

// The block program.
extension ScriptedServer: MemberCallHandler {
  func received(_ call: MemberCall) {
    switch call.procedure {
    case .FETCH:
      guard var arguments = try? FETCH1args(xdr: call.body) else { return call.refuse() }
      seen.withLock { $0.fetchCount += 1 }
      for part in call.split(Int(arguments.count)) {
        switch taken(arguments) {
        case .block(let block): part.reply(FETCH1res.block(part.needed(of: block)))
        case let refusal: part.reply(refusal)
        }
        arguments.index += 1
      }
    case .LOCATE: call.reply(script.withLock { $0.locateReply })
    case .STATUS: call.reply(STATUS1res(isQueued: false))
    case .REPORT_CORRUPT:
      if let arguments = try? REPORT_CORRUPT1args(xdr: call.body) {
        seen.withLock { $0.reportedCorrupt.append(arguments.member) }
      }
      call.reply([])
    case .CANCEL: call.reply([])
    case .KEEP: kept(call)
    case .REPORT:
      let json = ByteBuffer(bytes: (try? ReportReply(intervalSeconds: 2).json()) ?? [])
      call.reply(REPORT1reply(jobs: REPORT1(json: json), rules: rules(for: [])))
    case .TRUST:
      // Nothing changes, so a call that waits for the next version gets no reply.
      guard (try? TRUST1args(xdr: call.body))?.version == 0 else { return }
      var reply = TRUST1res(version: 1, gossipKeys: [[UInt8](repeating: 7, count: 32)])
      reply.epoch = script.withLock { $0.epoch }
      seen.withLock { $0.trustCount += 1 }
      call.reply(reply)
    default: call.refuse()
    }
  }

  private func kept(_ call: MemberCall) {
    guard let arguments = try? KEEP1args(xdr: call.body) else { return call.refuse() }
    seen.withLock { $0.keeps.append(arguments) }
    let (isRefused, scripted) = script.withLock { script -> (Bool, KEEP1res?) in
      if script.keepRefusals > 0 {
        script.keepRefusals -= 1
        return (true, nil)
      }
      return (false, script.keepAnswers.isEmpty ? nil : script.keepAnswers.removeFirst())
    }
    if isRefused { return call.refuse() }
    if let scripted { return call.reply(scripted) }
    call.reply(rules(for: arguments.files))
  }

  private func rules(for files: [UInt64]) -> KEEP1res {
    let forbidden = script.withLock { $0.forbidden }
    var reply = KEEP1res(
      rules: forbidden.isEmpty ? 1 : 2, forbidden: files.filter(forbidden.contains),
      exports: [FileID(hashing: Self.handle.bytes).export])
    if script.withLock({ $0.hasPrivateFiles }) { reply.privateExports = reply.exports }
    return reply
  }

  private func taken(_ arguments: FETCH1args) -> FETCH1res {
    let script = script.withLock { $0 }
    if !arguments.isDescribeOnly { seen.withLock { $0.blocks.append(arguments.index) } }
    if let answer = script.takeAnswer { return answer }
    guard arguments.file.change == script.change, let file = BlockFile(arguments.file) else {
      return .gone
    }
    let start = Int(arguments.index) * file.blockBytes
    guard start < script.content.count else { return .refused }
    let end = min(start + file.blockBytes, script.content.count)
    let plain = ByteBuffer(bytes: script.content[start..<end])
    let key = BlockKey(version: file.version, index: arguments.index)
    guard let manifest = signer.sign([BlockSigner.digest(of: plain)], from: key),
      let block = StoredBlock.compressing(plain).attaching(manifest).wire(index: key.index)
    else { return .busy }
    return .block(Self.spoilt(block, script.corruption))
  }

  private static func spoilt(_ block: Block1, _ corruption: Corruption?) -> Block1 {
    var block = block
    switch corruption {
    case nil: break
    case .index: block.index += 1
    case .encoding: block.encoding = 7
    case .length: block.uncompressedBytes -= 1
    case .digest: block.manifest.digests[0][0] ^= 1
    case .seal: block.manifest.signature[0] ^= 1
    case .bytes:
      var bytes = Array(block.bytes.readableBytesView)
      bytes[bytes.count - 1] ^= 1
      block.bytes = ByteBuffer(bytes: bytes)
    case .noBytes: block.bytes = ByteBuffer()
    }
    return block
  }
}
