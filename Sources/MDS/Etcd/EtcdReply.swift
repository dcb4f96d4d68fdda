import FoundationEssentials

/// The reply fields that this client uses. etcd omits a field that is zero, false or empty.
struct EtcdReply: Decodable {
  /// A 64-bit integer, which protobuf's JSON mapping writes as a string.
  struct Number: Decodable {
    let value: Int64

    init(from decoder: any Decoder) throws {
      guard let value = Int64(try String(from: decoder)) else {
        throw EtcdError(.unavailable, "a number is malformed")
      }
      self.value = value
    }
  }

  struct Header: Decodable {
    let revision: Number?
  }

  struct Pair: Decodable {
    let key: Data
    let value: Data?
    let created: Number
    let modified: Number
    let lease: Number?

    enum CodingKeys: String, CodingKey {
      case key, value, lease
      case created = "create_revision"
      case modified = "mod_revision"
    }
  }

  let header: Header?
  let kvs: [Pair]?
  let succeeded: Bool?
  let responses: [[String: EtcdReply]]?
  let id: Number?
  let ttl: Number?
  let errors: [String]?

  enum CodingKeys: String, CodingKey {
    case header, kvs, succeeded, responses, errors
    case id = "ID"
    case ttl = "TTL"
  }

  var seconds: Int { Int(Int32(clamping: ttl?.value ?? 0)) }

  var entries: [EtcdEntry] {
    if let responses { return responses.flatMap { $0["response_range"]?.entries ?? [] } }
    return (kvs ?? []).map {
      EtcdEntry(
        key: String(decoding: $0.key, as: UTF8.self), value: [UInt8]($0.value ?? Data()),
        createRevision: $0.created.value, modRevision: $0.modified.value,
        lease: $0.lease?.value ?? 0)
    }
  }
}

/// One message of a streaming call.
struct EtcdStreamReply: Decodable {
  let result: EtcdReply
}
