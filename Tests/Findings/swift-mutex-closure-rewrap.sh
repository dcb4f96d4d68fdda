#!/bin/bash
# Swift 6.3.1 on x86-64 Linux: reading a closure out of a Mutex makes every later call of it deeper.
#
# Expected: `mutex.withLock { $0 }` only reads, so calling the closure costs the same each time.
# Observed: withLock passes the value inout through a generic parameter. The compiler converts the
# function to its concrete representation and stores the converted function back, so each access
# adds reabstraction thunks that are never removed. Stack depth, heap use and time per call grow
# linearly, with and without optimization. A closure in a struct field is not affected.
#
# Output, in bytes of stack that 1,000 reads added to a call:
#   -Onone: direct 64000, optional 64000, struct field 0
#   -O: direct 64000, optional 64000, struct field 0
#
# The pinned package is the Swift toolchain that builds this project, so nothing is installed.
set -euo pipefail

swiftc --version 2>&1 | grep -q 'Swift version 6\.3' || { echo "This needs Swift 6.3." >&2; exit 2; }
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

cat > "$folder/main.swift" <<'SWIFT'
import Glibc
import Synchronization

typealias Probe = @Sendable () -> Int
struct Holder { var probe: Probe }

/// Returns an address in its own stack frame.
let probe: Probe = {
  var local = 0
  return withUnsafeMutablePointer(to: &local) { Int(bitPattern: $0) }
}

final class Locks: Sendable {
  let direct = Mutex<Probe>(probe)
  let optional = Mutex<Probe?>(probe)
  let field = Mutex(Holder(probe: probe))
}

@inline(never) func growth(_ read: () -> Probe?) -> Int {
  let addresses = (0...1000).map { _ in read()?() ?? 0 }
  return addresses[0] - addresses[1000]
}

let locks = Locks()
let direct = growth { locks.direct.withLock { $0 } }
let optional = growth { locks.optional.withLock { $0 } }
let field = growth { locks.field.withLock { $0.probe } }
print("direct \(direct), optional \(optional), struct field \(field)")
exit(direct >= 1000 && optional >= 1000 && field == 0 ? 0 : 1)
SWIFT

for level in -Onone -O; do
  swiftc "$level" -swift-version 6 "$folder/main.swift" -o "$folder/probe"
  printf '%s: ' "$level"
  "$folder/probe"
done
