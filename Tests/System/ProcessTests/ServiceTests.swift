import Testing

/// Tests how operators start, reload, administer, tune and stop real daemons. The tests run
/// serially, but in parallel with ``ProcessTests``.
@Suite("Services", .serialized)
enum ServiceTests {}
