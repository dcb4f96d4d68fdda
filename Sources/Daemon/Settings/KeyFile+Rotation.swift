import FoundationEssentials
import Support

/// Key rotation without cluster downtime.
extension KeyFile {
  /// The steps of a rotation, in order. Every node must load a step before the next is applied.
  public enum RotationStep: String, CaseIterable, Hashable, Sendable {
    /// Appends a new key after the active key.
    case add
    /// Makes the new key the active key by moving it to the top.
    case use
    /// Removes the old key.
    case drop
  }

  /// The prefix of the comment that records the last step of a rotation in progress. Without it,
  /// there is no way to tell which of two keys is the old one.
  private static let note = "# p2pnfs key rotate, last step: "

  /// Applies one rotation step to a key file. The file is replaced atomically and keeps mode 0600.
  /// - Throws: if the file is invalid or the step is out of order. `add` requires exactly one key;
  ///   the other steps require two keys and that the previous step was the last one applied.
  public static func rotate(file: String, _ step: RotationStep) throws(ConfigurationError) {
    let keys = try load(file: file).keys.map { Data($0).base64EncodedString() }
    let wanted = step == .add ? 1 : 2
    guard keys.count == wanted else {
      throw ConfigurationError(problems: [
        .init(
          file: file, line: nil, key: nil,
          found: keys.count == 1 ? "1 key" : "\(keys.count) keys",
          expected: step == .add
            ? "1 key; finish the rotation in progress or remove the extra keys by hand"
            : "2 keys; run the 'add' step first")
      ])
    }
    if step != .add { try check(file, isAfter: step == .use ? .add : .use) }
    let next =
      switch step {
      case .add: keys + [newKey()]
      case .use: [keys[1], keys[0]]
      case .drop: [keys[0]]
      }
    let text =
      "# p2pnfs cluster keys. The first key is active; all keys are accepted. Keep secret.\n"
      + (step == .drop ? "" : note + step.rawValue + "\n")
      + next.map { $0 + "\n" }.joined()
    do throws(FileContents.Failure) {
      try FileContents.replacePrivate(file, Array(text.utf8))
    } catch {
      throw ConfigurationError(error, of: file)
    }
  }

  private static func check(
    _ file: String, isAfter step: RotationStep
  ) throws(ConfigurationError) {
    let text: String
    do throws(FileContents.Failure) {
      text = String(fileBytes: try FileContents.read(file, limit: 64 << 10).bytes)
    } catch {
      throw ConfigurationError(error, of: file)
    }
    let last = RotationStep.allCases.first { text.lines.contains(Substring(note + $0.rawValue)) }
    guard last != step else { return }
    throw ConfigurationError(problems: [
      .init(
        file: file, line: nil, key: nil,
        found: last.map { "a rotation whose last step was '\($0.rawValue)'" }
          ?? "two keys but no comment that records the last rotation step",
        expected: last == nil
          ? "the comment from 'add'; finish by hand: put the new key first, then drop the old one"
          : "the last step to be '\(step.rawValue)'")
    ])
  }
}
