import LabTraits
import Testing

/// Stock-client tests that mostly wait for timeouts. They need little CPU time, so they run in
/// parallel with the other suites.
@Suite("Waiting clients", .serialized, .needsGuests, .explainsFailures)
enum WaitingClients {}
