/// The JSON of FILER_RIGHTS, in which a node tells the MDS what the filers allow it, and learns
/// where to ask.
package enum RightsCall {
  /// An export of a filer that the MDS follows.
  package struct Area: Codable, Hashable, Sendable {
    package var host: String
    package var version: String
    /// The path at the filer.
    package var path: String
    /// The pseudo path of the MDS's export that has it. Nested exports of a filer share one.
    package var export: String
    /// Why the MDS cannot use it.
    package var obstacle: String?
    /// The first is the directory itself. There are none until the MDS has looked for them.
    package var witnesses: [Witness] = []
    /// Increases when the export shows an object that can reveal what no witness did.
    package var epoch: UInt32 = 0

    package init(host: String, version: String, path: String, export: String) {
      self.host = host
      self.version = version
      self.path = path
      self.export = export
    }
  }

  /// A node's rights to an export of the MDS.
  package struct Finding: Codable, Hashable, Sendable {
    package var rights: NodeRights
    /// That of the areas from which they follow; 0 if a witness that matters was missing.
    package var epoch: UInt32 = 0
    /// The kinds of witness that could change them.
    package var openQuestions: [Witness.Kind] = []

    package init(rights: NodeRights, epoch: UInt32 = 0, openQuestions: [Witness.Kind] = []) {
      self.rights = rights
      self.epoch = epoch
      self.openQuestions = openQuestions
    }
  }

  package struct Request: Codable, Sendable {
    /// By pseudo path; nil to keep the previous ones.
    package var findings: [String: Finding]?
    /// Whether the findings are still valid. The call fails if the MDS has none.
    package var confirmsFindings = false
    /// The position of the first area to send; nil for none.
    package var offset: Int?
    /// Whether the node must see all changes that were made at the filers before this call.
    package var isPointOfConsistency = false

    package init() {}
  }

  package struct Reply: Codable, Sendable {
    /// Changes with the areas.
    package var version: UInt32
    package var areaCount: Int
    /// False while an MDS that has just started has not listed the areas.
    package var isSurveyed = false
    package var areas: [Area] = []
    /// The pseudo paths of the followed exports that are in service and admit the node.
    package var admitting: [String] = []
    /// Whether the operator has sent all nodes to the filers.
    package var isBypassed = false
    package var isInGrace = false
    /// The followed filers that do not reply to the MDS.
    package var silentFilers: [String] = []

    package init(version: UInt32, areaCount: Int) {
      self.version = version
      self.areaCount = areaCount
    }
  }

  /// The most exports of the MDS that follow filers. Each has its own session there.
  package static let exportLimit = 128
  /// The most areas of one filer.
  package static let areaLimit = 4096
  /// The longest path of an export of the MDS, with which all findings fit in one call.
  package static let pathLimitBytes = 160
  /// For how long findings stay valid without being confirmed.
  package static let lifetime = Duration.seconds(90)
  /// How often both sides ask a filer about an area, as far as `areasPerSecond` allows.
  package static let interval = Duration.seconds(10)
  package static let areasPerSecond = 5

  /// The file that makes an MDS send all nodes to the filers for as long as it exists.
  package static func bypassFile(in stateDirectory: String) -> String { stateDirectory + "/bypass" }
}
