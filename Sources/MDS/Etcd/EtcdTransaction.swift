import FoundationEssentials

/// A key with its value.
public struct EtcdEntry: Hashable, Sendable {
  /// The whole key.
  public let key: String
  /// The stored bytes.
  public let value: [UInt8]
  /// The revision of the store at which the key was created.
  public let createRevision: Int64
  /// The revision of the store at which the key was last written.
  public let modRevision: Int64
  /// The lease whose end deletes the key, or 0.
  public let lease: Int64
}

/// A condition of a transaction. The revisions of a missing key are 0.
public enum EtcdCondition: Sendable {
  /// The key was created at this revision.
  case created(String, at: Int64)
  /// The key was last written at this revision.
  case modified(String, at: Int64)
  /// The key was last written at a lower revision.
  case modifiedBefore(String, Int64)
  /// The key exists, and its value sorts before these bytes.
  case valueBelow(String, [UInt8])

  var json: String {
    switch self {
    case .created(let key, let revision):
      #"{"key":\#(quote(key)),"target":"CREATE","create_revision":"\#(revision)"}"#
    case .modified(let key, let revision):
      #"{"key":\#(quote(key)),"target":"MOD","mod_revision":"\#(revision)"}"#
    case .modifiedBefore(let key, let revision):
      #"{"key":\#(quote(key)),"target":"MOD","result":"LESS","mod_revision":"\#(revision)"}"#
    case .valueBelow(let key, let value):
      #"{"key":\#(quote(key)),"target":"VALUE","result":"LESS","value":\#(quote(value))}"#
    }
  }
}

/// An operation of a transaction. One transaction must not both write and delete a key.
public enum EtcdOperation: Sendable {
  /// Writes a key, and attaches it to a lease unless that is 0.
  case put(String, [UInt8], lease: Int64 = 0)
  /// Adds a key to ``EtcdOutcome/entries`` if it exists.
  case get(String)
  /// Deletes a key if it exists.
  case delete(String)
  /// Deletes all keys in a range.
  case deleteRange(Range<String>)

  var json: String {
    switch self {
    case .put(let key, let value, let lease):
      return #"{"request_put":{"key":\#(quote(key)),"value":\#(quote(value)),"lease":"\#(lease)"}}"#
    case .get(let key):
      return #"{"request_range":{"key":\#(quote(key))}}"#
    case .delete(let key):
      return #"{"request_delete_range":{"key":\#(quote(key))}}"#
    case .deleteRange(let keys):
      let (start, end) = (quote(keys.lowerBound), quote(keys.upperBound))
      return #"{"request_delete_range":{"key":\#(start),"range_end":\#(end)}}"#
    }
  }
}

/// The result of a transaction.
public struct EtcdOutcome: Sendable {
  /// Whether all conditions held.
  public let succeeded: Bool
  /// The revision of the store after the transaction.
  public let revision: Int64
  /// The keys that its `get` operations found, in their order.
  public let entries: [EtcdEntry]
}

/// Returns the JSON form of a protobuf `bytes` field. Base64 needs no escaping.
func quote(_ bytes: [UInt8]) -> String { "\"\(Data(bytes).base64EncodedString())\"" }

func quote(_ key: String) -> String { quote(Array(key.utf8)) }
