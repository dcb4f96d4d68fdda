import Linux
import NFSv4
import Support
import VFS

/// Caches recently used objects by filehandle, and tracks those that are open.
///
/// The cache holds at most `limit` objects and evicts by the CLOCK (second chance) algorithm. Open
/// objects are pinned separately for as long as they are open.
package struct ObjectCache: Sendable {
  private struct Slot {
    var object: PosixObject
    var isUsed: Bool
    /// Whether it was added since the last `takeUnused`.
    var isNew = true
  }

  private let limit: Int
  private var slots: [Slot] = []
  private var indices: [NfsFh4: Int] = [:]
  private var hand = 0
  private var pins: [NfsFh4: Pin] = [:]
  private var pinnedHandles: [PosixObject.File.Key: [NfsFh4]] = [:]
  /// The files whose last link is being removed right now.
  private var beingRemoved: Set<PosixObject.File.Key> = []

  /// An object that is open, or delegated.
  private struct Pin {
    let object: PosixObject
    var count = 0
    /// How many of the pins are opens.
    var openCount = 0
    /// How many of the pins are opens for writing.
    var writerCount = 0
    /// A read-only descriptor shared by all reads made with the server's identity, because
    /// thousands of clients open the same libraries.
    weak var reader: Descriptor?

    mutating func count(_ access: FileAccess, _ sign: Int) {
      count += sign
      if !access.isEmpty { openCount += sign }
      if access.contains(.write) { writerCount += sign }
    }
  }

  /// - Parameter limit: at least 1.
  init(limit: Int) { self.limit = max(1, limit) }

  package var count: Int { slots.count }

  package mutating func object(_ handle: NfsFh4) -> PosixObject? {
    if let index = indices[handle] {
      slots[index].isUsed = true
      return slots[index].object
    }
    return pins[handle]?.object
  }

  /// Adds an object unless one with the same handle, export and mount is already cached.
  /// - Parameter replacing: whether to replace such an object.
  /// - Returns: the object to use from now on, and the evicted one. Release that outside the lock,
  ///   because doing so closes its descriptor.
  package mutating func insert(
    _ object: PosixObject, replacing: Bool = false
  ) -> (object: PosixObject, displaced: PosixObject?) {
    if let known = self.object(object.handle) {
      if !replacing, known.hasExport(of: object) { return (known, nil) }
      if let previous = remove(object.handle) {
        indices[object.handle] = slots.count
        slots.append(Slot(object: object, isUsed: false))
        return (object, previous)
      }
    }
    if slots.count < limit {
      indices[object.handle] = slots.count
      slots.append(Slot(object: object, isUsed: false))
      return (object, nil)
    }
    while slots[hand].isUsed {
      slots[hand].isUsed = false
      hand = (hand + 1) % slots.count
    }
    let displaced = slots[hand].object
    indices[displaced.handle] = nil
    slots[hand] = Slot(object: object, isUsed: false)
    indices[object.handle] = hand
    hand = (hand + 1) % slots.count
    return (object, displaced)
  }

  /// The objects in the cache, not counting those that are only pinned.
  var kept: [PosixObject] { slots.map(\.object) }

  /// Removes an object that no longer exists.
  package mutating func remove(_ handle: NfsFh4) -> PosixObject? {
    guard let index = indices.removeValue(forKey: handle) else { return nil }
    let removed = slots[index].object
    let last = slots.removeLast()
    if index < slots.count {
      slots[index] = last
      indices[last.object.handle] = index
    }
    if hand >= slots.count { hand = 0 }
    return removed
  }

  /// Empties the cache. Pins are unaffected.
  package mutating func removeAll() -> [PosixObject] {
    let all = slots.map(\.object)
    slots = []
    indices = [:]
    hand = 0
    return all
  }

  /// Removes the cached objects for which `isGone` returns true. Pins are unaffected.
  package mutating func remove(where isGone: (PosixObject) -> Bool) -> [PosixObject] {
    let gone = slots.map(\.object).filter(isGone)
    for object in gone { _ = remove(object.handle) }
    return gone
  }

  /// Returns the objects that have not been used since the last call.
  mutating func takeUnused() -> [PosixObject] {
    defer { slots = slots.map { Slot(object: $0.object, isUsed: false, isNew: false) } }
    return slots.filter { !$0.isUsed && !$0.isNew }.map(\.object)
  }

  func isPinned(_ handle: NfsFh4) -> Bool { pins[handle] != nil }

  /// The mounts that have pinned objects.
  var pinnedMounts: Set<ObjectIdentifier> {
    Set(pins.values.lazy.map { ObjectIdentifier($0.object.backing.mount) })
  }

  /// - Parameter access: the access mode of the open; empty for a delegation's reference.
  /// - Returns: false if the file's last link is being removed.
  package mutating func pin(_ object: PosixObject, for access: FileAccess) -> Bool {
    let key = object.fileKey
    let known: Void? = pins.change(object.handle) { $0.count(access, 1) }
    if known == nil {
      var pin = Pin(object: object)
      pin.count(access, 1)
      pins[object.handle] = pin
      pinnedHandles[key, default: []].append(object.handle)
    }
    return beingRemoved.isEmpty || !beingRemoved.contains(key)
  }

  /// Records that a file's last link is about to be removed.
  /// - Returns: whether the file is open through any handle. Later opens learn of the removal from
  ///   `pin`.
  package mutating func beginRemoval(_ key: PosixObject.File.Key) -> Bool {
    beingRemoved.insert(key)
    return pinnedHandles[key]?.contains { pins[$0]?.openCount ?? 0 > 0 } ?? false
  }

  /// - Returns: whether the file is open or delegated.
  package mutating func endRemoval(_ key: PosixObject.File.Key) -> Bool {
    beingRemoved.remove(key)
    return isPinned(key)
  }

  func isPinned(_ key: PosixObject.File.Key) -> Bool { pinnedHandles[key] != nil }

  /// Whether this server has a file open for writing through any handle.
  package func isOpenForWriting(_ object: PosixObject) -> Bool {
    pinnedHandles[object.fileKey]?.contains { pins[$0]?.writerCount ?? 0 > 0 } ?? false
  }

  /// Other handles by which the same file is open or delegated.
  func pinnedAliases(of object: PosixObject) -> [NfsFh4] {
    guard let handles = pinnedHandles[object.fileKey] else { return [] }
    return handles.filter { $0 != object.handle }
  }

  /// Returns a descriptor for reading if the file is open for reading or was recently. It must
  /// belong to this very object, because another with the same handle may be on a replaced file
  /// system.
  package func reader(of object: PosixObject) -> Descriptor? {
    if let pin = pins[object.handle], pin.object === object, let reader = pin.reader {
      return reader
    }
    return object.idleReader.withLock { $0 }
  }

  /// Shares a descriptor with other readers of an open file.
  package mutating func share(_ reader: Descriptor, of object: PosixObject) {
    if pins[object.handle]?.object === object { pins[object.handle]?.reader = reader }
  }

  /// - Returns: the object if this was its last pin. Release it outside the lock.
  package mutating func unpin(_ object: PosixObject, for access: FileAccess) -> PosixObject? {
    let isLast = pins.change(object.handle) { pin in
      pin.count(access, -1)
      return pin.count == 0
    }
    guard isLast == true, let pin = pins.removeValue(forKey: object.handle) else { return nil }
    if let reader = pin.reader, indices[object.handle] != nil, !object.isRemote {
      pin.object.idleReader.withLock { $0 = reader }
    }
    let key = pin.object.fileKey
    pinnedHandles[key]?.removeAll { $0 == object.handle }
    if pinnedHandles[key]?.isEmpty == true { pinnedHandles[key] = nil }
    return pin.object
  }
}

extension ObjectCache {
  package var tableSizes: [TableSize] {
    [
      TableSize("cached_objects", slots.count),
      TableSize("pinned_objects", pins.count),
    ]
  }
}
