import Dispatch
import Synchronization
import Telemetry
import TestSupport
import Testing

@testable import Exports
@testable import TestTree

/// The order in which the catalog calls its back ends.
@Suite struct ExportCatalogTests {
  private final class IdleExport: BackendExport {
    let definition: ExportDefinition

    init(_ definition: ExportDefinition) { self.definition = definition }

    var storage: StorageKind { definition.storage }
    var id: UInt32 { definition.exportID }
    var isResponsive: Bool { true }
    var filerTraffic: FilerTraffic? { nil }
    var isMountPoint: Bool { true }
    var lineage: [ExportTable.Place] { [] }

    func serves(_ definition: ExportDefinition) -> Bool { definition.path == self.definition.path }
  }

  /// A back end without storage that records the starts, updates and stops of its exports.
  private final class Recorder: ExportLifecycle {
    let storage: StorageKind
    private let calls = Mutex<[String]>([])
    private let served = DispatchSemaphore(value: 0)
    private let duringReload: @Sendable () -> Void

    init(_ storage: StorageKind, duringReload: @escaping @Sendable () -> Void = {}) {
      self.storage = storage
      self.duringReload = duringReload
    }

    func takeCalls() -> [String] { calls.withLock { exchange(&$0, with: []) } }

    /// Returns false if no further export has come into service within a minute.
    func waitForStart() -> Bool { served.wait(timeout: .now() + .seconds(60)) == .success }

    private func record(_ call: String, _ definition: ExportDefinition) {
      calls.withLock { $0.append("\(call) \(definition.pseudo)") }
    }

    func mayKeep(_ export: any BackendExport, for definition: ExportDefinition) -> Bool { true }
    func open(_ definition: ExportDefinition) -> (any BackendExport)? { nil }
    func willReload(from previous: ExportTable, to next: ExportTable) { duringReload() }
    func didReload(from previous: ExportTable, to next: ExportTable) {}
    func willServe(_ export: any BackendExport) {}
    func didServe(_ export: any BackendExport) { served.signal() }

    func update(_ export: any BackendExport, to definition: ExportDefinition) -> Bool {
      record("update", definition)
      return export.serves(definition)
    }

    func start(_ definition: ExportDefinition) -> any BackendExport {
      record("start", definition)
      return IdleExport(definition)
    }

    func stop(_ export: any BackendExport, because reason: StopReason) {
      record("stop", export.definition)
    }
  }

  private let fixture: TreeFixture
  private let catalog: ExportCatalog
  private let filers = Recorder(.filer)

  init() throws {
    fixture = try TreeFixture()
    catalog = try ExportCatalog(
      stateDirectory: fixture.state, store: DirectoryStateStore(directory: fixture.state),
      problems: ProblemTracker(logger: quiet))
  }

  private func filer(at pseudo: String, path: String = "/") -> ExportDefinition {
    var definition = ExportDefinition(path: "filer.invalid:" + path, pseudo: pseudo, squash: .none)
    definition.filer = FilerAddress(host: "filer.invalid", path: path)
    return definition
  }

  @Test("a reload gives all exports their rules before it stops one, which can take seconds")
  func reloadOrder() throws {
    let first: [ExportDefinition] = ["/removed", "/replaced", "/kept"].map { filer(at: $0) }
    _ = try catalog.reload(first, in: [filers])
    for _ in first { try #require(filers.waitForStart()) }
    _ = filers.takeCalls()
    let next: [ExportDefinition] = [filer(at: "/replaced", path: "/other"), filer(at: "/kept")]
    let counts: ExportCatalog.Counts = try catalog.reload(next, in: [filers])
    try #require(filers.waitForStart())
    let expected: [String] = [
      "update /replaced", "update /kept", "stop /removed", "stop /replaced", "start /replaced",
    ]
    #expect(filers.takeCalls() == expected)
    #expect(counts.added == 1 && counts.withdrawn == 2)
  }

  @Test("a filer's export starts while a disk holds up a reload, and stays in service")
  func startDuringReload() throws {
    let definition: ExportDefinition = filer(at: "/f")
    try catalog.load([definition], in: [filers], obstacles: [:])
    let disks = Recorder(.disk) { [catalog, filers] in
      catalog.startWaitingExports(in: [filers]) {}
      #expect(filers.waitForStart())
    }
    _ = try catalog.reload([definition], in: [disks, filers])
    #expect(catalog.table.export(id: definition.exportID) != nil)
    #expect(filers.takeCalls() == ["start /f", "update /f"])
  }
}
