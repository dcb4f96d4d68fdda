import Testing

/// Tests stock Linux guests against the real daemons, in private network namespaces.
@Suite(.serialized)
enum StockClients {}
