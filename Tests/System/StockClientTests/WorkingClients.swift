import LabTraits
import Testing

/// Tests stock Linux guests that write. The tests run serially, but in parallel with
/// `StockClients`, which mostly read.
@Suite("Writing clients", .serialized, .needsGuests, .explainsFailures)
enum WorkingClients {}
