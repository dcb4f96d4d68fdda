import Glibc
import Subprocess

/// Removes the processes, network namespaces and directories that this program leaves behind,
/// however it exits.
///
/// A shell in its own session reads the list of resources from a pipe and cleans up at end of file,
/// which also occurs after a crash, SIGINT or SIGKILL. Signal handlers could not cover SIGKILL.
final class Reaper: Sendable {
  /// The shared reaper, started on first use.
  static let shared = Reaper()

  enum Kind: String {
    case process
    case namespace
    case directory
  }

  private let pipe: Int32

  private init() {
    guard let (theirs, ours) = try? Sockets.pair() else {
      pipe = -1
      return
    }
    pipe = ours
    Task.detached {
      _ = try? await Subprocess.run(
        Command(["sh", "-c", Reaper.script]).configuration(),
        input: .fileDescriptor(.init(rawValue: theirs), closeAfterSpawningProcess: true),
        output: .discarded)
    }
  }

  /// Registers a resource for removal when this program exits.
  func watch(_ kind: Kind, _ name: String) { sendLine("+ \(kind.rawValue) \(name)\n") }

  /// Unregisters a resource that no longer exists.
  func forget(_ kind: Kind, _ name: String) { sendLine("- \(kind.rawValue) \(name)\n") }

  /// Removes a resource now, asynchronously.
  func remove(_ kind: Kind, _ name: String) { sendLine("! \(kind.rawValue) \(name)\n") }

  private func sendLine(_ line: String) {
    guard pipe >= 0 else { return }
    // A short message is written atomically, so no lock is needed. MSG_NOSIGNAL keeps this program
    // alive if the reaper was killed.
    _ = line.withCString { send(pipe, $0, strlen($0), Int32(MSG_NOSIGNAL)) }
  }

  private static let script = """
    trap '' INT TERM HUP
    PATH=$PATH:/usr/sbin:/sbin
    processes=' ' namespaces=' ' directories=' '
    end_process() { kill -s KILL -- -$1 2>/dev/null; }
    end_namespace() {
      for pid in $(ip netns pids $1 2>/dev/null); do kill -KILL $pid 2>/dev/null; done
      ip netns del $1 2>/dev/null
    }
    end_directory() { rm -rf -- "$1"; }
    # Leave the list unchanged for an unknown name; joining both halves would duplicate it.
    while read -r verb kind name; do
      case "$verb $kind" in
        '+ process') processes="$processes$name " ;;
        '+ namespace') namespaces="$namespaces$name " ;;
        '+ directory') directories="$directories$name " ;;
        *' process') case $processes in
          *" $name "*) processes="${processes%% $name *} ${processes#* $name }" ;; esac ;;
        *' namespace') case $namespaces in
          *" $name "*) namespaces="${namespaces%% $name *} ${namespaces#* $name }" ;; esac ;;
        *' directory') case $directories in
          *" $name "*) directories="${directories%% $name *} ${directories#* $name }" ;; esac ;;
      esac
      case $verb in '!') end_$kind "$name" ;; esac
    done
    for name in $processes; do end_process $name; done
    for name in $namespaces; do end_namespace $name; done
    for name in $directories; do end_directory $name; done
    """
}
