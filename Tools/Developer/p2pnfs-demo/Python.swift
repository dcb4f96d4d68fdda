import Foundation
import Lab

/// A copy of this machine's Python, as an example of a program that loads many small files.
///
/// The copy includes the shared libraries and the dynamic loader, because the guests have none.
struct Python: Sendable {
  /// The export with `serve.metadata`, whose mounts the MDS refers to the client's peer.
  static let exportPath = "/python"

  /// The directory of the copy.
  let root: String
  /// What the program prints on the server.
  let output: String
  /// The number of modules that it loads from files.
  let moduleCount: Int

  private static let installation = #"""
    library=$(/usr/bin/python3 -Ic 'import os; print(os.path.dirname(os.__file__))')
    mkdir -p "$0/lib"
    cd "$0"
    cp /usr/bin/python3 .
    tar -c -C /usr --exclude=test --exclude='config-*' --exclude='*-packages' "${library#/usr/}" |
      tar -x --no-same-owner
    cp $(ldd python3 "$library"/lib-dynload/*.so | awk '$3 ~ /^\// { print $3 }' | sort -u) lib
    cp $(ldd python3 | awk '$1 ~ /^\/.*\/ld/ { print $1 }') ld.so
    """#

  private static let program = """
    import argparse, csv, decimal, email.parser, json, logging, pathlib, pydoc, statistics
    import subprocess, sys, tarfile, unittest, xml.dom.minidom, zipfile, zlib
    modules = [each for _, each in sorted(sys.modules.items())
               if getattr(each, "__spec__", None) and each.__spec__.has_location]
    text = json.dumps([(each.__name__, each.__doc__) for each in modules])
    print(len(modules), zlib.crc32(text.encode()), decimal.Decimal(2).sqrt())
    """

  /// A shell command that runs the program from the copy in the current directory.
  static let command =
    #"env -i PYTHONHOME="$PWD" ./ld.so --library-path lib ./python3 -S -X utf8 -c '\#(program)'"#

  /// Makes the copy and runs the program once, which also writes any missing bytecode files.
  /// - Throws: ``LabError`` if Python is not installed, or if the copy does not work.
  init(on node: Node) async throws {
    guard FileManager.default.isExecutableFile(atPath: "/usr/bin/python3") else {
      throw LabError("/usr/bin/python3 is not installed")
    }
    root = node.network.directory + "/python"
    let script = [Self.installation, Self.command, "chmod -R a+rX ."].joined(separator: "\n")
    do {
      output = try await node.run(["sh", "-ec", script, root], within: .seconds(300))
    } catch let error as LabError {
      let detail = error.logTail.split(separator: "\n").last ?? "it printed no error"
      throw LabError("a copy of /usr/bin/python3 does not run: \(detail)")
    }
    moduleCount = Int(output.prefix(while: \.isNumber)) ?? 0
  }
}

/// A Linux guest that starts Python from the export, and compares its output with the server's.
struct PythonClient: Client {
  let guest: Guest
  let cluster: Cluster
  let python: Python

  func mount() async throws {
    let options = "vers=4.2,ro"
    if cluster.peers.contains(where: \.isRunning) {
      try await guest.mountFromPeer(
        cluster.mds.node.address, path: Python.exportPath, at: "/mnt/nfs", options: options)
    } else {
      try await cluster.mount(on: guest, path: Python.exportPath, options: options)
    }
  }

  func unmount() async throws { try await guest.unmount() }

  func run() async throws -> [String] {
    let result = try await guest.run("cd /mnt/nfs && \(Python.command)", within: .seconds(3600))
    if result.status == 0, result.output == python.output { return [] }
    let printed = String((result.output + result.error).suffix(300))
    return [
      "\(guest.name): Python ended with status \(result.status) and printed "
        + "\(printed.debugDescription) instead of \(python.output.debugDescription)"
    ]
  }

  func receivedBytes() async throws -> Int { Int(try await guest.counters().receivedBytes) }
}
