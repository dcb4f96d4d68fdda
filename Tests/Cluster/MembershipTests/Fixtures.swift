import GossipCipher
import Membership
import Support

/// Returns the endpoint of node `index`: 10.x.y.1, port 7946.
func endpoint(_ index: Int, port: UInt16 = 7946) -> GossipEndpoint {
  let bytes: [UInt8] = [10, UInt8(index >> 8 & 0xff), UInt8(index & 0xff), 1]
  guard let endpoint = GossipEndpoint(address: bytes, port: port) else {
    preconditionFailure("four bytes are an address")
  }
  return endpoint
}

/// Returns the record of node `index`.
func record(_ index: Int, boot: UInt64? = nil) -> MemberRecord {
  MemberRecord(
    id: MemberID(UInt64(index) &+ 1), name: "node-\(index)", role: index == 0 ? .mds : .peer,
    gossip: endpoint(index), service: endpoint(index, port: 2049), zone: "east",
    rack: "r\(index / 16)", node: "n\(index)", flags: .serving,
    boot: boot ?? 0xb007_0000_0000 + UInt64(index))
}

func isFailed(_ event: SwimDirective) -> Bool {
  if case .failed = event { true } else { false }
}
