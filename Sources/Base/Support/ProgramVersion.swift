/// The version that the programs report.
public let programVersion = "0.3.0"

/// Returns the output of `--version` for a program that needs glibc 2.`glibcMinor`.
public func versionText(glibcMinor: Int32) -> String {
  "\(programVersion)\nrequires glibc 2.\(glibcMinor) or later"
}
