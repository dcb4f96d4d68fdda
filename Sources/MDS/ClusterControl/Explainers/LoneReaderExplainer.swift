import AdminAPI
import NFSServer
import NFSSessions
import NFSv4
import Placement
import Support
import VFS

/// Explains for `p2pnfs why` whether the MDS serves a large file itself. See `LoneReaders`.
struct LoneReaderExplainer {
  let service: any ServerParts

  /// Adds the decision to a document that names the client's peer.
  func explain(
    _ handle: NfsFh4, _ version: ContentVersion, client: HostAddress,
    in document: inout ChoiceDocument
  ) {
    let clients = service.sessions.withTable { $0.confirmedClients }.filter { $0.address == client }
    let readers = service.operations.loneReaders.withLock { $0 }
    let now = service.operations.currentTime
    // A host can have several clients, or none yet.
    let verdicts = (clients.map(\.clientid) + [0]).map {
      readers.predict(.init(handle, version), client: $0, host: client, now: now) {
        service.origin.isHeld(handle, change: version.change)
      }
    }
    let load =
      "\(Int(readers.load(besides: client, now: now))) MB/s to other hosts now; "
      + "placement.direct_load is \(Policy.fields.directLoad.knob.text(readers.loadLimit))"
    let cause: String
    switch verdicts.first(where: { $0 != .shared }) ?? .shared {
    case .ineligible where version.size < LoneReaders.fileBytes: return
    case .ineligible: cause = "placement.direct_load is 0"
    case .direct:
      document.choice = "mds"
      document.reason =
        "the MDS has spare capacity (\(load)), so it serves the first reader of this large "
        + "file itself; after that, \(document.reason)"
      return
    case .shared: cause = "another client or a peer has asked for it"
    case .repeated: cause = "it has been read once already"
    case .slow: cause = "its first reader read slowly or in small pieces"
    case .unbuffered: cause = "a client has opened it with O_DIRECT"
    case .far: cause = "its first reader is far from the MDS"
    case .filer: cause = "the filer would then have to send it twice"
    case .busy: cause = "the MDS was busy (\(load))"
    case .fetching: cause = "its first reader's peer was fetching other large files"
    }
    document.reason += "; the file is not read directly, because " + cause
  }
}
