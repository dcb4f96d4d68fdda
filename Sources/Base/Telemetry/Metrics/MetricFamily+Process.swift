import Glibc
import Support

extension MetricFamily {
  /// `p2pnfs_build_info` and the `process_*` metrics that Prometheus client libraries define. A
  /// value that cannot be read from /proc has no sample.
  public static var process: [MetricFamily] {
    let fields = statFields()
    func field(_ number: Int) -> Double? { fields.dropFirst(number - 3).first.flatMap { $0 } }
    func metric(_ name: String, _ help: String, _ kind: Kind, _ value: Double?) -> MetricFamily {
      MetricFamily(
        name: name, help: help, kind: kind, samples: value.map { [Sample(value: $0)] } ?? [])
    }
    let pageBytes = Double(sysconf(Int32(_SC_PAGESIZE)))
    let ticksPerSecond = Double(sysconf(Int32(_SC_CLK_TCK)))
    let residentBytes: Double? = field(24).map { $0 * pageBytes }
    let startTime: Double? = field(22).map { bootTime + $0 / ticksPerSecond }
    return [
      .family(
        "build_info", "Always 1, labelled with the program's version.", .gauge, "version",
        [(programVersion, 1)]),
      metric(
        "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.", .counter,
        seconds(on: CLOCK_PROCESS_CPUTIME_ID)),
      metric("process_open_fds", "Number of open file descriptors.", .gauge, descriptorCount()),
      metric(
        "process_max_fds", "Maximum number of open file descriptors.", .gauge,
        Double(sysconf(Int32(_SC_OPEN_MAX)))),
      metric("process_virtual_memory_bytes", "Virtual memory size in bytes.", .gauge, field(23)),
      metric(
        "process_resident_memory_bytes", "Resident memory size in bytes.", .gauge, residentBytes),
      metric(
        "process_start_time_seconds", "Start time of the process since unix epoch in seconds.",
        .gauge, startTime),
      metric("process_threads", "Number of OS threads in the process.", .gauge, field(20)),
    ]
  }

  /// The value is computed once, because Prometheus queries treat a new start time as a restart.
  private static let bootTime: Double = seconds(on: CLOCK_REALTIME) - seconds(on: CLOCK_BOOTTIME)

  private static func seconds(on clock: clockid_t) -> Double {
    var time = timespec()
    clock_gettime(clock, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }

  /// The fields of proc_pid_stat(5) from the third on. The second is a name that may have spaces.
  private static func statFields() -> [Double?] {
    let descriptor = open("/proc/self/stat", O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return [] }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: 2048)
    let count = bytes.withUnsafeMutableBytes { read(descriptor, $0.baseAddress, $0.count) }
    guard let rest = bytes.prefix(max(0, count)).split(separator: UInt8(ascii: ")")).last else {
      return []
    }
    return rest.split(separator: UInt8(ascii: " ")).map {
      Double(String(decoding: $0, as: UTF8.self))
    }
  }

  private static func descriptorCount() -> Double? {
    // Since Linux 6.2 the size is the count, which saves listing a very large directory.
    var status = stat()
    if stat("/proc/self/fd", &status) == 0, status.st_size > 0 { return Double(status.st_size) }
    guard let directory = opendir("/proc/self/fd") else { return nil }
    defer { closedir(directory) }
    var count = 0
    while readdir(directory) != nil { count += 1 }
    // Leave out ".", ".." and the directory's own descriptor.
    return Double(count - 3)
  }
}
