import Foundation

/// Feeds one input to the code under test.
/// - Returns: whether the input was valid, which shows that a corpus still matches the format.
/// - Throws: if a daemon hangs or an invariant is violated.
typealias FuzzTarget = ([UInt8]) throws -> Bool

struct FuzzError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}

/// The program behind Tools/fuzz. `FUZZ_TARGET` in its environment names the target, and
/// `FUZZ_SCRATCH` a directory for its files.
///
/// An instrumented build passes the arguments to libFuzzer. An ordinary build takes them as the
/// names of input files and runs each once.
@main enum FuzzMain {
  private static func makeTarget() throws -> FuzzTarget {
    let environment = ProcessInfo.processInfo.environment
    guard let name = environment["FUZZ_TARGET"], let scratch = environment["FUZZ_SCRATCH"] else {
      throw FuzzError("run this program through Tools/fuzz")
    }
    return switch name {
    case "mds": try DaemonTarget(.mds, in: scratch).run
    case "peer": try DaemonTarget(.peer, in: scratch).run
    case "blocks": try DaemonTarget(.blocks, in: scratch).run
    case "gossip": FormatTargets.gossip
    case "directory": FormatTargets.directory
    case "kerberos": FormatTargets.kerberos
    case "encoding": FormatTargets.encoding
    case "segment": FormatTargets.segment
    case "configuration": FormatTargets.configuration
    default: throw FuzzError("there is no fuzz target named \(name)")
    }
  }

  #if FUZZING
    /// Created for the first input, because libFuzzer may run the inputs in a child process.
    /// Only the main thread uses it.
    nonisolated(unsafe) private static let target = Result { try makeTarget() }

    static func main() {
      var count = CommandLine.argc
      var arguments = Optional(CommandLine.unsafeArgv)
      _ = runLibFuzzer(&count, &arguments) { bytes, byteCount in
        do {
          _ = try FuzzMain.target.get()(Array(UnsafeBufferPointer(start: bytes, count: byteCount)))
        } catch {
          FileHandle.standardError.write(Data("\(error)\n".utf8))
          abort()
        }
        return 0
      }
    }
  #else
    static func main() throws {
      let target = try makeTarget()
      let files = CommandLine.arguments.dropFirst()
      let valid = try files.count { try target(Array(Data(contentsOf: URL(filePath: $0)))) }
      print("\(files.count) inputs, \(valid) valid")
      guard valid > 0 else { throw FuzzError("no input is valid any more; update the corpus") }
    }
  #endif
}

#if FUZZING
  @_silgen_name("LLVMFuzzerRunDriver")
  private func runLibFuzzer(
    _ count: UnsafeMutablePointer<CInt>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?>,
    _ callback: @convention(c) (UnsafePointer<UInt8>?, Int) -> CInt
  ) -> CInt
#endif
