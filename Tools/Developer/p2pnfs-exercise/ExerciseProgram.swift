import ArgumentParser
import Glibc

/// Runs the same random file operations on a file system under test and on a trusted one, and
/// compares the results.
@main
struct ExerciseProgram: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "p2pnfs-exercise",
    abstract: "Test a file system by comparing random operations with a trusted file system.",
    discussion: """
      Each operation runs in both directories, which must be empty at the start. The return \
      values and the resulting contents must match. The same seed produces the same operations. \
      The first difference is printed with the operations that led to it, and the exit status is 1.

      'list' prints the contents of a directory, so that you can compare what several machines see.
      """,
    subcommands: [Run.self, List.self, Versions.self, Pulse.self, Workload.self],
    defaultSubcommand: Run.self)

  struct Run: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Run operations in both directories and compare the results.")

    @Option(help: "The random seed.") var seed: UInt64 = 1
    @Option(help: "The number of operations.") var operations = 10_000
    @Option(help: "The number of operations between full comparisons.") var every = 250
    @Option(help: "The number of recent operations to print on a difference.") var tell = 40
    @Argument(help: "An empty directory on the file system under test.") var tested: String
    @Argument(help: "An empty directory on a trusted file system, such as tmpfs.") var trusted:
      String

    func run() throws {
      umask(0)
      var exerciser = Exerciser(tested: tested, trusted: trusted, seed: seed)
      for number in 1...max(1, operations) {
        var difference = exerciser.step()
        if difference == nil, number % max(1, every) == 0 || number == operations {
          difference = exerciser.compareAll()
        }
        guard let difference else { continue }
        print("seed \(seed), operation \(number): \(difference)")
        for line in exerciser.history.suffix(max(0, tell)) { print("  " + line) }
        throw ExitCode(1)
      }
      exerciser.closeAll()
      print("seed \(seed): \(operations) operations, \(exerciser.failures) failed on both sides")
    }
  }

  struct List: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Print the contents of a directory.")
    @Argument var directory: String

    func run() throws {
      for line in DirectoryListing.of(directory) { print(line) }
    }
  }
}
