import CKerberos
import Dispatch
import Glibc
import NIOCore
import Support
import Synchronization
import Telemetry

/// Translates between numeric IDs and the names in NFSv4 (RFC 8881 §5.9), as idmapd.conf(5) says.
///
/// That file is read once, at the first use. Lookups may block on the name service. The
/// library does not distinguish an unknown name from a failed lookup.
public enum IDMap {
  /// This host's ID domain; nil if /etc/idmapd.conf names a method that cannot be loaded.
  public static let domain: String? = {
    var name = [CChar](repeating: 0, count: Int(NFS4_MAX_DOMAIN_LEN))
    guard nfs4_init_name_mapping(nil) == 0, nfs4_get_default_domain(nil, &name, name.count) == 0
    else { return nil }
    // The library's plug-ins read their settings at their first use, without a lock.
    var (mechanism, root) = (terminated("krb5".utf8), terminated("root@".utf8))
    var (uid, gid): (UInt32, UInt32) = (0, 0)
    nfs4_gss_princ_to_ids(&mechanism, &root, &uid, &gid)
    nfs4_name_to_gid(&root, &gid)
    isLoaded.store(true, ordering: .releasing)
    return String(terminated: name)
  }()

  private static let isLoaded = Atomic<Bool>(false)

  /// The same as ``domain``, or nil if it has not been loaded yet. It does not block.
  public static var loadedDomain: String? { isLoaded.load(ordering: .acquiring) ? domain : nil }

  /// Loads ``domain`` on another thread. Without a configured domain, the library asks DNS.
  public static func loadInBackground() {
    DispatchQueue(label: "p2pnfs.IDMap").async { _ = domain }
  }

  /// Returns the user and the primary group of a principal; nil if it has no account.
  ///
  /// libnfsidmap removes the realm and looks up the rest. That finds no account where names are
  /// qualified, and can find an unrelated one of the same name. `gss_localname` would do the latter
  /// too, and ignores Local-Realms.
  /// - Parameter keytab: the keytab with which the server accepts tickets.
  /// - Throws: `IOError` if the name service fails, or a `Problem` if the result depends on a
  ///   keytab that cannot be read.
  public static func user(ofPrincipal principal: [UInt8], keytab: Keytab) throws -> (
    uid: UInt32, gid: UInt32
  )? {
    guard domain != nil, !principal.contains(0),
      let full = String(validating: principal, as: UTF8.self),
      let separator = principal.lastIndex(of: UInt8(ascii: "@"))
    else { return nil }
    let short = String(decoding: principal[..<separator], as: UTF8.self)
    var (mechanism, name) = (terminated("krb5".utf8), terminated(principal))
    var (uid, gid): (UInt32, UInt32) = (.max, .max)
    let isMapped = nfs4_gss_princ_to_ids(&mechanism, &name, &uid, &gid) == 0 && uid != .max
    if isMapped, isExplicit(full, short: short, uid: uid) { return (uid, gid) }

    // SSSD also finds accounts by their mail addresses, so the account's own name must match.
    let qualified = try account(named: full)
    if let qualified, qualified.uid != 0, strcasecmp(qualified.name, full) == 0 {
      return (qualified.uid, qualified.gid)
    }
    // A backslash escapes an @, with which the rest could name a user of another domain.
    guard !principal.contains(UInt8(ascii: "\\")) else { return nil }
    // winbind finds EXAMPLE\alice as EXAMPLE.ORG\alice too, which cannot be mistaken for a mail
    // address. A realm without a dot could be the short name of another domain.
    let realm = String(decoding: principal[(separator + 1)...], as: UTF8.self)
    if realm.contains("."), let member = try account(named: "\(realm)\\\(short)"), member.uid != 0,
      member.name.lowercased().hasSuffix("\\" + short.lowercased())
    {
      return (member.uid, member.gid)
    }
    guard isMapped, uid != 0, qualified?.uid ?? uid == uid else { return nil }
    // Those who may create accounts in a domain need not be administrators of this host.
    return try mayBeLocal(short) && isInDomain(keytab) ? nil : (uid, gid)
  }

  /// Whether the server's keytab or the system's has a computer's account in Active Directory.
  private static func isInDomain(_ own: Keytab) throws -> Bool {
    func hasComputer(_ keytab: Keytab) throws -> Bool {
      // A keytab can be empty while it is rewritten.
      guard let entries = try? keytab.entries(), !entries.isEmpty else {
        throw Problem(.kerberosMembershipUnknown, subject: keytab.description)
      }
      return entries.contains(where: \.isComputer)
    }
    let system = Keytab(path: nil)
    return try hasComputer(own) || own != system && !system.isAbsent && hasComputer(system)
  }

  /// Whether idmapd.conf has chosen `uid` for a principal in another way than by its short name.
  private static func isExplicit(_ principal: String, short: String, uid: UInt32) -> Bool {
    do {
      guard let name = nfsidmap_config_get("Static", principal) else {
        return try account(named: short)?.uid != uid
      }
      return try account(named: String(cString: name))?.uid == uid
    } catch {
      return false
    }
  }

  /// Whether /etc/passwd has an account of this name, or cannot be read.
  private static func mayBeLocal(_ name: String) -> Bool {
    guard let file = try? WholeFile.read("/etc/passwd") else { return true }
    return file.split(separator: UInt8(ascii: "\n")).contains { $0.starts(with: "\(name):".utf8) }
  }

  private static func account(named name: String) throws -> (
    name: String, uid: UInt32, gid: UInt32
  )? {
    let size = 65_536
    let strings = UnsafeMutablePointer<CChar>.allocate(capacity: size)
    defer { strings.deallocate() }
    var (user, found) = (passwd(), UnsafeMutablePointer<passwd>?.none)
    let status = getpwnam_r(name, &user, strings, size, &found)
    guard status == 0 || status == ENOENT else { throw IOError(errnoCode: status, reason: name) }
    return found == nil ? nil : (String(cString: user.pw_name), user.pw_uid, user.pw_gid)
  }

  /// Returns the ID of `name@domain`; nil if the name is unknown or of another domain.
  public static func id(of owner: [UInt8], isGroup: Bool) -> UInt32? {
    var name = terminated(owner)
    var id = UInt32.max
    guard domain != nil, !owner.contains(0) else { return nil }
    return (isGroup ? nfs4_name_to_gid(&name, &id) : nfs4_name_to_uid(&name, &id)) == 0 ? id : nil
  }

  /// Returns `name@domain` for an ID; nil if it has no name.
  public static func name(of id: UInt32, isGroup: Bool) -> [UInt8]? {
    guard var domain = domain.map({ terminated($0.utf8) }) else { return nil }
    var name = [CChar](repeating: 0, count: 1024)
    let lookup = isGroup ? nfs4_gid_to_name : nfs4_uid_to_name
    guard lookup(id, &domain, &name, name.count) == 0 else { return nil }
    return name.prefix { $0 != 0 }.map(UInt8.init(truncatingIfNeeded:))
  }

  private static func terminated(_ bytes: some Sequence<UInt8>) -> [CChar] {
    bytes.map(CChar.init(truncatingIfNeeded:)) + [0]
  }
}
