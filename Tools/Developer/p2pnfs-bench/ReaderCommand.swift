import ArgumentParser
import Benchmarks
import Foundation
import Logging
import NIOPosix

/// One reader process, which other commands start on a node. It prints a ready line once it has
/// mounted, and its results as one line of JSON at the end.
struct ReaderCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reader", abstract: "Read files according to a plan.", shouldDisplay: false)

  @Argument(help: "A JSON file that contains the plan.")
  var plan: String

  func run() async throws {
    let plan = try JSONDecoder().decode(
      ReaderPlan.self, from: Data(contentsOf: URL(filePath: plan)))
    var logger = Logger(label: plan.name) { StreamLogHandler.standardError(label: $0) }
    logger.logLevel = .notice
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    do {
      let reader = try await StormReader.mount(plan, group: group, logger: logger)
      try say("ready role=reader")
      let result = try await reader.run(on: group)
      let encoder = JSONEncoder()
      encoder.outputFormatting = [.sortedKeys]
      try say(String(decoding: try encoder.encode(result), as: UTF8.self))
      await reader.leave()
    } catch {
      try? FileHandle.standardError.write(contentsOf: Data("\(plan.name): \(error)\n".utf8))
      throw ExitCode(3)
    }
    try await group.shutdownGracefully()
  }

  private func say(_ line: String) throws {
    try FileHandle.standardOutput.write(contentsOf: Data((line + "\n").utf8))
  }
}
