import LabTraits
import Testing

/// Tests of the lab that other tests with daemons and guests depend on. They run one at a time.
@Suite("Laboratory", .serialized, .needsNamespaces)
enum Laboratory {}
