import ArgumentParser

/// The exit statuses for failures.
package enum Exit {
  package static let failed = ExitCode(1)
  package static let unreachable = ExitCode(2)
  /// `EX_CONFIG` of sysexits.h.
  package static let configuration = ExitCode(78)
}
