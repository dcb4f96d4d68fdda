import Testing

/// Tests real daemons against invalid configurations, hostile clients and faults. The tests run
/// serially because they measure resource usage.
@Suite("Processes", .serialized)
enum ProcessTests {}
