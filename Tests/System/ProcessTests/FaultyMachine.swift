import Foundation
import Lab

/// Injects disk and clock faults into a daemon. A preloaded library intercepts the daemon's calls
/// to the C library and reads the active faults from a directory.
struct FaultyMachine: Sendable {
  enum Fault: String, CaseIterable, Sendable {
    /// Reads of the cache or of the MDS's state fail with EIO.
    case reads
    /// Writes to the cache or the state fail with EIO.
    case writes
    /// Writes to the cache or the state fail with ENOSPC.
    case full
    /// Every read and write of the cache or the state takes 200 ms.
    case slow
  }

  private let orders: String
  private let library: String

  /// Builds the library.
  init(_ cluster: Cluster) async throws {
    orders = cluster.directory + "/faults"
    library = orders + "/faults.so"
    try FileManager.default.createDirectory(atPath: orders, withIntermediateDirectories: true)
    try cluster.write(Self.source, to: orders + "/faults.c")
    try await cluster.stranger.run([
      "gcc", "-shared", "-fPIC", "-O1", "-o", library, orders + "/faults.c",
    ])
  }

  func begin(_ fault: Fault) throws { try Data().write(to: url(fault.rawValue)) }

  func end(_ fault: Fault) throws { try FileManager.default.removeItem(at: url(fault.rawValue)) }

  /// Shifts the daemon's clock forward, or back if `seconds` is negative.
  func setClock(seconds: Int) throws { try Data("\(seconds)".utf8).write(to: url("clock")) }

  private func url(_ name: String) -> URL { URL(fileURLWithPath: orders + "/" + name) }

  /// The command that starts a daemon with the library preloaded.
  var prefix: [String] { ["env", "LD_PRELOAD=\(library)", "FAULTS=\(orders)"] }

  private static let source = #"""
    #define _GNU_SOURCE
    #include <dlfcn.h>
    #include <errno.h>
    #include <semaphore.h>
    #include <stdarg.h>
    #include <stdio.h>
    #include <stdlib.h>
    #include <string.h>
    #include <sys/syscall.h>
    #include <sys/uio.h>
    #include <time.h>
    #include <unistd.h>

    static int ordered(const char *name) {
      char path[4096];
      snprintf(path, sizeof path, "%s/%s", getenv("FAULTS"), name);
      return access(path, F_OK) == 0;
    }

    /* Whether a call with this file goes on; sets errno if not. */
    static int passes(int file, int writes) {
      char link[64], path[4096];
      snprintf(link, sizeof link, "/proc/self/fd/%d", file);
      ssize_t count = readlink(link, path, sizeof path - 1);
      if (count < 0) return 1;
      path[count] = 0;
      if (!strstr(path, "/cache-") && !strstr(path, "/state-")) return 1;
      if (ordered("slow")) usleep(200000);
      if (writes && ordered("full")) return errno = ENOSPC, 0;
      if (ordered(writes ? "writes" : "reads")) return errno = EIO, 0;
      return 1;
    }

    #define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

    ssize_t pread(int file, void *bytes, size_t count, off_t offset) {
      return passes(file, 0) ? NEXT(pread)(file, bytes, count, offset) : -1;
    }

    ssize_t pwrite(int file, const void *bytes, size_t count, off_t offset) {
      return passes(file, 1) ? NEXT(pwrite)(file, bytes, count, offset) : -1;
    }

    /* The names by which SQLite calls them. */
    ssize_t pread64(int file, void *bytes, size_t count, off64_t offset) {
      return pread(file, bytes, count, offset);
    }

    ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
      return pwrite(file, bytes, count, offset);
    }

    ssize_t pwritev(int file, const struct iovec *vectors, int count, off_t offset) {
      return passes(file, 1) ? NEXT(pwritev)(file, vectors, count, offset) : -1;
    }

    /* Reads from the page cache bypass pread, so they have to miss while a fault lasts. */
    long syscall(long number, ...) {
      static long (*next)(long, ...);
      if (!next) next = NEXT(syscall);
      if (number == SYS_preadv2 && (ordered("reads") || ordered("slow"))) return errno = EAGAIN, -1;
      long a[6];
      va_list list;
      va_start(list, number);
      for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
      va_end(list);
      return next(number, a[0], a[1], a[2], a[3], a[4], a[5]);
    }

    /* By how many seconds the clock was set. */
    static long step(void) {
      char path[4096];
      snprintf(path, sizeof path, "%s/clock", getenv("FAULTS"));
      FILE *file = fopen(path, "re");
      long seconds = 0;
      if (!file) return 0;
      if (fscanf(file, "%ld", &seconds) != 1) seconds = 0;
      fclose(file);
      return seconds;
    }

    int clock_gettime(clockid_t clock, struct timespec *now) {
      static int (*next)(clockid_t, struct timespec *);
      if (!next) next = NEXT(clock_gettime);
      int status = next(clock, now);
      if (status == 0 && clock == CLOCK_REALTIME) now->tv_sec += step();
      return status;
    }

    /* The kernel's clock was not set: it would end such a wait at once, or an hour late. */
    int sem_timedwait(sem_t *semaphore, const struct timespec *until) {
      struct timespec real = {until->tv_sec - step(), until->tv_nsec};
      return NEXT(sem_timedwait)(semaphore, &real);
    }
    """#
}
