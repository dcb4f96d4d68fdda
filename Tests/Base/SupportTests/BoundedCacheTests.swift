import Support
import Testing

@Suite struct BoundedCacheTests {
  @Test("a full cache evicts only its least recently used entry")
  func eviction() {
    var cache = BoundedCache<String, Int>(capacity: 3)
    for (value, key) in ["a", "b", "c"].enumerated() { cache[key] = value }
    cache.use("a")
    let evicted = cache.insert(3, forKey: "d")
    #expect(evicted?.key == "b")
    #expect(cache.map(\.key) == ["c", "a", "d"])
  }

  @Test("any sequence of operations gives the same entries and order as a plain list")
  func model() throws {
    var cache = BoundedCache<UInt64, Int>(capacity: 8)
    var list: [(key: UInt64, value: Int)] = []
    var random: UInt64 = 1
    for step in 0..<5000 {
      random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
      let key = (random >> 33) % 14
      let old = list.first { $0.key == key }?.value
      try #require(cache[key] == old)
      list.removeAll { $0.key == key }
      switch random >> 61 {
      case 0:
        cache[key] = nil
      case 1:
        cache.removeAll { $0.key % 5 == key % 5 }
        list.removeAll { $0.key % 5 == key % 5 }
      case 2:
        cache.use(key)
        if let old { list.append((key, old)) }
      case 3, 4:
        cache[key, default: 0] += 1
        list.append((key, (old ?? 0) + 1))
      default:
        cache[key] = step
        list.append((key, step))
      }
      list = list.suffix(8)
      try #require(cache.elementsEqual(list) { $0 == $1 } && cache.count == list.count)
    }
  }

  @Test("entries expire when they have not been used for the given time")
  func expiry() {
    var cache = BoundedCache<Int, Int>(capacity: 8)
    cache.expire(now: .seconds(100))
    for key in 1...3 { cache[key] = key }
    cache.expire(now: .seconds(120))
    cache.use(1)
    cache.update(2) { $0 += 1 }
    cache.expire(now: .seconds(130))
    #expect(cache.map(\.value) == [3, 3, 1])
    cache.expire(now: .seconds(131))
    #expect(cache.map(\.key) == [1])
    cache.expire(now: .seconds(151))
    cache[4] = 4
    cache.expire(now: .seconds(152))
    #expect(cache.map(\.key) == [4])
  }
}
