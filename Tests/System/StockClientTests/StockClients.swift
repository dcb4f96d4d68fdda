import LabTraits
import Testing

/// Tests stock Linux guests against the real daemons, in private network namespaces.
@Suite(.serialized, .needsGuests, .explainsFailures)
enum StockClients {}
