import Glibc
import Testing

@testable import RPC

@Suite struct ReservedPortTests {
  @Test("every reserved port is tried once before an ordinary one")
  func exhaustion() {
    var search = ReservedPort.Search()
    var tried: [Int] = []
    while search.port != 0 {
      tried.append(search.port)
      guard search.advance(after: EADDRNOTAVAIL) else { break }
    }
    #expect(tried.sorted() == Array(665...1023))
    let goesOn = search.advance(after: EADDRNOTAVAIL)
    #expect(!goesOn)
  }

  @Test("an unprivileged process falls back to an ordinary port and reports why")
  func unprivileged() {
    var search = ReservedPort.Search()
    let goesOn = search.advance(after: EACCES)
    #expect(goesOn && search.port == 0)
    #expect(ReservedPort.explanation?.contains("secure: false") == true)
  }
}
