import ArgumentParser
import Support

/// A size such as `128KiB`.
package struct ByteCount: ExpressibleByArgument {
  package var bytes: Int

  package init(_ bytes: Int) { self.bytes = bytes }

  package init?(argument: String) {
    guard let bytes = ByteSize(argument)?.bytes else { return nil }
    self.bytes = bytes
  }

  package var defaultValueDescription: String { "\(bytes >> 10)KiB" }
}
