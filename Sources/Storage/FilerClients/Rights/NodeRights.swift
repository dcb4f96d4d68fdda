import NFSv4
import Support

/// How a filer treats a node, compared with the MDS. Nil means that no witness has shown it.
package struct NodeRights: Codable, Hashable, Sendable {
  package struct Owner: Codable, Hashable, Sendable {
    var uid: UInt32
    var gid: UInt32
  }

  package var isAdmitted = true
  package var mayWrite: Bool?
  /// False if the filer maps all of the node's users to one.
  package var keepsUsers: Bool?
  /// False if the filer squashes root.
  package var keepsRoot: Bool?
  /// Whether the node may do something that the MDS may not.
  package var exceedsMDS = false
  /// Whether root has the rights of a user, but may just be mapped to that user.
  package var resemblesUser = false
  /// Whether the filer maps all users of the MDS to one who may do more than the node's users.
  package var isMDSMapped = false
  /// The user to whom the filer maps a squashed root, if a new directory has shown that.
  package var anonymous: Owner?

  package static let refused = NodeRights(isAdmitted: false)

  /// The kinds of witness that could change `options`.
  var openQuestions: Set<Witness.Kind> {
    guard isAdmitted, keepsUsers != false else { return [] }
    let writes: Set<Witness.Kind> = mayWrite == false ? [] : [.userWrites, .openDirectory]
    var kinds: Set<Witness.Kind> = mayWrite == nil ? writes.union([.openFile]) : []
    if keepsUsers == nil { kinds.formUnion(writes.union([.userReads, .aclReads])) }
    if keepsUsers == nil, mayWrite != false { kinds.insert(.aclWrites) }
    if keepsRoot == nil { kinds.formUnion(writes.union([.userReads, .rootReads])) }
    if keepsRoot == nil, mayWrite != false { kinds.insert(.rootWrites) }
    return kinds
  }

  /// What the MDS allows the node; nil for nothing. The filer then applies the MDS's own options.
  ///
  /// An unknown right makes no difference to any object that the MDS has seen. Root is the
  /// exception, because an object of another user does not prove that it is not squashed.
  package var options: ClientOptions? {
    guard isAdmitted, !isMDSMapped else { return nil }
    var options = ClientOptions()
    options.access = mayWrite == false ? .readOnly : .readWrite
    options.squash = keepsUsers == false ? .all : keepsRoot == true ? .none : .root
    if let anonymous, options.squash == .root {
      (options.anonymousUID, options.anonymousGID) = (anonymous.uid, anonymous.gid)
    }
    return options
  }

  /// Why a program would get other results through the MDS; nil if it would not.
  package var difference: String? {
    if !isAdmitted { return "the filer does not admit this node with sec=sys" }
    if isMDSMapped {
      return "the filer maps the MDS's users to one who may do more than this node's users"
    }
    if exceedsMDS {
      return "the filer gives this node more than the MDS; give the MDS at least the same options"
    }
    if resemblesUser, keepsRoot == nil {
      return "no file shows whether the filer squashes root; a private file of root would"
    }
    if resemblesUser, keepsRoot == false, anonymous == nil {
      return "the filer maps root to a user with private files, and the MDS cannot tell to which"
    }
    guard keepsUsers == false, mayWrite != false else { return nil }
    return "the filer maps all of this node's users to one, and the MDS cannot tell to which"
  }

  /// Compares a node's replies with those of the MDS. A right that they do not show becomes unknown
  /// again, because the filer may have withdrawn it.
  /// - Parameter isReadOnly: whether the filer has refused a change with EROFS.
  mutating func update(
    with evidence: [(witness: Witness, replies: Witness.Replies)], isReadOnly: Bool
  ) {
    let modify: UInt32 = Access4.MODIFY.rawValue
    let stranger: Int = Witness.Caller.stranger.rawValue
    func mdsMayModify(as callers: Witness.Caller...) -> Bool {
      evidence.contains { entry in
        callers.contains { entry.witness.replies[$0.rawValue] & modify != 0 }
      }
    }
    let keptRoot: Bool = keepsRoot == true
    self = NodeRights()
    exceedsMDS = evidence.contains {
      zip($0.replies, $0.witness.replies).contains { $0 & ~$1 != 0 }
    }
    if evidence.contains(where: { $0.replies.contains { $0 & modify != 0 } }) {
      mayWrite = true
    } else if isReadOnly || mdsMayModify(as: .member, .stranger) {
      mayWrite = false
    }

    let shown: UInt32 = Access4.READ.rawValue | (mayWrite == true ? modify : 0)
    func favors(_ caller: Witness.Caller, _ replies: Witness.Replies) -> Bool {
      Witness.advantage(of: caller, in: replies) & shown != 0
    }
    isMDSMapped = evidence.contains {
      $0.witness.replies[stranger] & ~$0.replies[stranger] & shown != 0
    }
    if evidence.contains(where: { favors(.member, $0.replies) }) {
      keepsUsers = true
    } else if evidence.contains(where: { favors(.member, $0.witness.replies) }) {
      keepsUsers = false
    }

    let closed = evidence.filter { $0.witness.replies[stranger] & shown != shown }
    let owners = Set(closed.filter { favors(.root, $0.replies) }.map(\.witness.uid))
    let refused = closed.filter { !favors(.root, $0.replies) }
    resemblesUser = !owners.subtracting([65534]).isEmpty
    if refused.contains(where: { favors(.root, $0.witness.replies) }) {
      keepsRoot = false
    } else if owners.count > 1 || owners.contains(0) {
      // A squashed root has the rights of one user, who may own a witness.
      keepsRoot = true
    } else if !refused.isEmpty {
      keepsRoot = false
    } else if keptRoot, !owners.isEmpty {
      keepsRoot = true
    }
    // Only if root is not squashed does its refusal show that the export is read-only.
    if mayWrite == nil, keepsRoot == true, mdsMayModify(as: .root) { mayWrite = false }
  }

  /// Whether a right that is known here is missing in `other`.
  func exceeds(_ other: NodeRights) -> Bool {
    mayWrite == true && other.mayWrite == false || keepsUsers == true && other.keepsUsers == false
      || keepsRoot == true && other.keepsRoot == false
      || anonymous?.uid ?? 65534 != other.anonymous?.uid ?? 65534
  }

  /// The rights that hold in two parts of an export.
  func common(with other: NodeRights) -> NodeRights {
    func least(_ one: Bool?, _ another: Bool?) -> Bool? {
      one == false || another == false ? false : one ?? another
    }
    return NodeRights(
      isAdmitted: isAdmitted && other.isAdmitted, mayWrite: least(mayWrite, other.mayWrite),
      keepsUsers: least(keepsUsers, other.keepsUsers), keepsRoot: least(keepsRoot, other.keepsRoot),
      exceedsMDS: exceedsMDS || other.exceedsMDS,
      resemblesUser: resemblesUser || other.resemblesUser,
      isMDSMapped: isMDSMapped || other.isMDSMapped,
      anonymous: anonymous == other.anonymous ? anonymous : nil)
  }
}
