import Glibc
import NIOCore
import Support
import Synchronization

/// Looks up hosts and netgroups through the name service switch, and tells a missing name from a
/// failure. Every function may block.
public enum SystemHosts {
  /// The C library has one position in a netgroup for the whole process.
  private static let netgroupLock = Mutex(())

  /// - Returns: nil if the name service fails.
  @Sendable public static func lookUp(_ question: HostNames.Question) -> Set<String>? {
    switch question {
    case .addresses(let name): addresses(of: name)
    case .names(let address): names(of: address)
    case .members(let group):
      netgroupLock.withLock { _ in
        // The C library tells no missing group from an unavailable one, and skips such nested ones.
        let found = members(of: group)
        let sources = sources(of: "netgroup")
        let listed = expand(group) {
          listing(of: $0, in: sources.isEmpty ? ["files", "nis"] : sources)
        }
        guard found == members(of: group) else { return nil }
        guard let found else { return listed?.isEmpty == true ? [] : nil }
        return listed?.isSubset(of: found) == true ? found : found.union([HostNames.unknownMembers])
      }
    }
  }

  private static func addresses(of name: String) -> Set<String>? {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    let status = getaddrinfo(name, nil, &hints, &list)
    guard status == 0, let list else {
      let noData: Int32 = -5  // EAI_NODATA
      let isMissing =
        [EAI_NONAME, noData].contains(status) && !hidesFailure(name, type: 1)
        && !moduleFails(name: name)
      return isMissing ? [] : nil
    }
    defer { freeaddrinfo(list) }
    let found = sequence(first: list.pointee) { $0.ai_next?.pointee }.map { entry in
      var text = [CChar](repeating: 0, count: 128)
      getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, 128, nil, 0, NI_NUMERICHOST)
      return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }
    return Set(found)
  }

  private static func names(of address: String) -> Set<String>? {
    let family = address.contains(":") ? AF_INET6 : AF_INET
    var bytes = [UInt8](repeating: 0, count: family == AF_INET ? 4 : 16)
    guard inet_pton(family, address, &bytes) == 1 else { return [] }
    let size = 65_536
    let strings = UnsafeMutablePointer<CChar>.allocate(capacity: size)
    defer { strings.deallocate() }
    var host = hostent()
    var found: UnsafeMutablePointer<hostent>?
    var error: Int32 = 0
    let status = gethostbyaddr_r(
      bytes, socklen_t(bytes.count), family, &host, strings, size, &found, &error)
    guard found != nil, let name = host.h_name else {
      let labels =
        family == AF_INET
        ? bytes.map { "\($0)" }
        : bytes.flatMap { [$0 >> 4, $0 & 15] }.map { String($0, radix: 16) }
      let zone = family == AF_INET ? ".in-addr.arpa." : ".ip6.arpa."
      let reverse = labels.reversed().joined(separator: ".") + zone
      return status == 0 && [HOST_NOT_FOUND, NO_DATA].contains(error)
        && !hidesFailure(reverse, type: 12) && !moduleFails(address: bytes, family: family)
        ? [] : nil
    }
    var names = [name]
    while names.count < 32, let alias = host.h_aliases?[names.count - 1] { names.append(alias) }
    return Set(names.map { String(cString: $0).lowercased() })
  }

  /// Whether DNS fails for a name that was not found. The switch returns the result of its last
  /// source, so with `hosts: files dns myhostname` an outage looks like a missing name.
  /// - Parameter type: the record type (RFC 1035 §3.2.2).
  private static func hidesFailure(_ name: String, type: Int32) -> Bool {
    typealias Search =
      @convention(c) (UnsafePointer<CChar>, Int32, Int32, UnsafeMutablePointer<UInt8>, Int32) ->
      Int32
    guard sources(of: "hosts").dropLast().contains("dns") else { return false }
    // The Glibc module does not include <resolv.h>.
    guard let search = dlsym(nil, "res_search") else { return true }
    var reply = [UInt8](repeating: 0, count: 512)
    return unsafeBitCast(search, to: Search.self)(name, 1, type, &reply, 512) >= 0
      || ![HOST_NOT_FOUND, NO_DATA].contains(__h_errno_location().pointee)
  }

  /// Whether another remote source fails for a name or an address that was not found. Only its
  /// module can tell. Others, such as mDNS, call themselves unavailable for every foreign name.
  private static func moduleFails(
    name: String? = nil, address: [UInt8] = [], family: Int32 = AF_INET
  ) -> Bool {
    typealias Out = UnsafeMutableRawPointer
    typealias ByName =
      @convention(c) (UnsafePointer<CChar>, Int32, Out, Out, Int, Out, Out) -> Int32
    typealias ByAddress =
      @convention(c) (UnsafePointer<UInt8>, socklen_t, Int32, Out, Out, Int, Out, Out) -> Int32
    let listed = sources(of: "hosts")
    // DNS stands in for a systemd-resolved that is not running.
    let remote = ["ldap", "nis", "nisplus", "sss"] + (listed.contains("dns") ? [] : ["resolve"])
    return remote.filter(listed.contains).contains { source in
      guard let module = dlopen("libnss_\(source).so.2", RTLD_LAZY | RTLD_NODELETE) else {
        return false
      }
      defer { dlclose(module) }
      let symbol = "_nss_\(source)_gethostby\(name == nil ? "addr" : "name2")_r"
      guard let function = dlsym(module, symbol) else { return false }
      var host = hostent()
      var strings = [UInt8](repeating: 0, count: 4096)
      var errors: (Int32, Int32) = (0, 0)
      let notFound: Int32 = 0  // NSS_STATUS_NOTFOUND
      if let name {
        return unsafeBitCast(function, to: ByName.self)(
          name, family, &host, &strings, 4096, &errors.0, &errors.1) != notFound
      }
      return unsafeBitCast(function, to: ByAddress.self)(
        address, socklen_t(address.count), family, &host, &strings, 4096, &errors.0, &errors.1)
        != notFound
    }
  }

  /// The words that follow the name of a database in nsswitch.conf(5).
  private static func sources(of database: Substring) -> [String] {
    text(of: "/etc/nsswitch.conf").lines
      .map { $0.prefix { $0 != "#" }.split { $0.isWhitespace || $0 == ":" } }
      .last { $0.first == database }?.dropFirst().map(String.init) ?? []
  }

  private static func text(of path: String) -> String {
    guard let file = fopen(path, "re") else { return "" }
    defer { fclose(file) }
    var bytes: [UInt8] = []
    while let byte = UInt8(exactly: fgetc(file)) { bytes.append(byte) }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// The direct members of a netgroup.
  package typealias Listing = (hosts: [String], groups: [String])

  /// Returns the hosts of a netgroup and of all groups within it; nil if one cannot be listed.
  static func expand(_ group: String, list: (String) -> Listing?) -> Set<String>? {
    var hosts = Set<String>()
    var seen: Set = [group]
    var queue = [group]
    while let next = queue.popLast() {
      guard let listing = list(next) else { return nil }
      hosts.formUnion(listing.hosts)
      queue += listing.groups.filter { seen.insert($0).inserted }
    }
    return hosts
  }

  /// Lists a netgroup at the first source that has it. Only the modules name its nested groups.
  /// - Returns: no members if every source says that it is missing; nil if one of them fails.
  private static func listing(of group: String, in sources: [String]) -> Listing? {
    typealias Out = UnsafeMutableRawPointer
    typealias Start = @convention(c) (UnsafePointer<CChar>, Out) -> Int32
    typealias Next = @convention(c) (Out, Out, Int, Out) -> Int32
    typealias End = @convention(c) (Out) -> Int32
    let success: Int32 = 1  // NSS_STATUS_SUCCESS; errors are negative.
    let size = 65_536
    var hasFailed = false
    for source in sources {
      // Without a module, the functions are sought in the C library, which has those of `files`.
      let module = dlopen("libnss_\(source).so.2", RTLD_LAZY | RTLD_NODELETE)
      defer { if let module { dlclose(module) } }
      guard let start = dlsym(module, "_nss_\(source)_setnetgrent"),
        let next = dlsym(module, "_nss_\(source)_getnetgrent_r"), let entry = calloc(2, size)
      else { continue }
      defer {
        _ = dlsym(module, "_nss_\(source)_endnetgrent").map {
          unsafeBitCast($0, to: End.self)(entry)
        }
        free(entry)
      }
      let status = unsafeBitCast(start, to: Start.self)(group, entry)
      if status < 0 || status == 0 && source == "sss" && isSSSDStopped, isConfigured(source) {
        hasFailed = true
      }
      guard status == success else { continue }
      var listing: Listing = ([], [])
      while true {
        let status = unsafeBitCast(next, to: Next.self)(
          entry, entry + size, size, __errno_location())
        guard status == success else { return status < 0 ? nil : listing }
        // A `struct __netgrent` begins with the kind of member and a pointer to its name.
        let (kind, text) = entry.load(as: (Int32, UnsafePointer<CChar>?).self)
        let name = text.map { String(cString: $0) } ?? ""
        if kind == 0 {
          listing.hosts.append(name.lowercased())
        } else {
          listing.groups.append(name)
        }
      }
    }
    return hasFailed ? nil : ([], [])
  }

  /// Some builds of its module then call every name missing.
  private static var isSSSDStopped: Bool {
    let probe = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    defer { close(probe) }
    let address = try? SocketAddress(unixDomainSocketPath: "/var/lib/sss/pipes/nss")
    return address?.withSockAddr { connect(probe, $0, socklen_t($1)) } != 0
  }

  /// Whether a source of netgroups is in use. Distributions list some that call themselves
  /// unavailable until they are set up.
  private static func isConfigured(_ source: String) -> Bool {
    switch source {
    case "files": access("/etc/netgroup", F_OK) == 0
    case "db": ["/var/lib/misc", "/var/db"].contains { access($0 + "/netgroup.db", F_OK) == 0 }
    case "sss": access("/etc/sssd/sssd.conf", F_OK) == 0
    case "nis": !["", "(none)\n"].contains(text(of: "/proc/sys/kernel/domainname"))
    default: true
    }
  }

  /// innetgr(3) reports a failure as "not a member", so this lists the group instead.
  /// - Returns: nil if the group does not exist, or if the name service fails.
  private static func members(of group: String) -> Set<String>? {
    defer { endnetgrent() }
    guard setnetgrent(group) == 1 else { return nil }
    var host: UnsafeMutablePointer<CChar>?
    var user = host
    var domain = host
    var members = Set<String>()
    while getnetgrent(&host, &user, &domain) == 1 {
      members.insert(host.map { String(cString: $0).lowercased() } ?? "")
    }
    return members
  }
}
