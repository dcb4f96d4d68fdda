import CKerberos
import Glibc
import Telemetry

/// A file with the keys of service principals. All methods may block.
public struct Keytab: Hashable, Sendable, CustomStringConvertible {
  /// Describes one key.
  public struct Entry: Hashable, Sendable {
    /// For example `nfs/mds.example.org@EXAMPLE.ORG`.
    public let principal: String
    /// The key version number (kvno).
    public let version: UInt32
    /// When the key was written, in seconds since 1970.
    let time: Int32

    /// Whether the principal is a computer's account in Active Directory.
    public var isComputer: Bool { principal.contains("$@") }
  }

  /// The KDC's response to a key.
  public enum KeyStatus: Sendable {
    case current
    case faulty(Problem)
    /// No KDC has replied; with the library's message.
    case unreachable(String)
    /// The key could not be tested for another reason.
    case unknown(String)
  }

  /// The default of `clockskew` in krb5.conf(5), in seconds.
  public static let skewLimitSeconds = 300

  /// Nil for the system's keytab.
  public let path: String?

  public init(path: String?) { self.path = path }

  /// The path, also for the system's keytab.
  public var description: String {
    var name = [CChar](repeating: 0, count: 1024)
    _ = try? open { krb5_kt_get_name($0, $1, &name, 1024) }
    let text = String(terminated: name)
    return path ?? String(text.dropFirst(text.hasPrefix("FILE:") ? 5 : 0))
  }

  /// Whether there is certainly no such file, as opposed to one that cannot be read.
  var isAbsent: Bool {
    let file = description
    return file.hasPrefix("/") && access(file, F_OK) != 0 && errno == ENOENT
  }

  /// Returns all entries.
  /// - Throws: `kerberos_keytab_unusable`.
  public func entries() throws(Problem) -> [Entry] {
    var entries: [Entry] = []
    do throws(Failure) {
      try open { context, keytab in
        var cursor = krb5_kt_cursor?.none
        var entry = krb5_keytab_entry()
        var code = krb5_kt_start_seq_get(context, keytab, &cursor)
        guard code == 0 else { return code }
        defer { krb5_kt_end_seq_get(context, keytab, &cursor) }
        while true {
          code = krb5_kt_next_entry(context, keytab, &entry, &cursor)
          guard code == 0 else { return Int(code) == KRB5_KT_END ? 0 : code }
          defer { krb5_free_keytab_entry_contents(context, &entry) }
          var name: UnsafeMutablePointer<CChar>?
          guard krb5_unparse_name(context, entry.principal, &name) == 0, let name else { continue }
          entries.append(
            Entry(principal: String(cString: name), version: entry.vno, time: entry.timestamp))
          krb5_free_unparsed_name(context, name)
        }
      }
    } catch {
      throw Problem(.kerberosKeytabUnusable, subject: description, detail: error.text)
    }
    return entries
  }

  /// Returns the newest key of an NFS server.
  /// - Parameter host: the server's name; nil for any.
  /// - Throws: `kerberos_keytab_unusable` or `kerberos_principal_missing`.
  public func serviceKey(host: String?) throws(Problem) -> Entry {
    let prefix = "nfs/" + (host.map { $0.lowercased() + "@" } ?? "")
    let keys = try entries().filter { $0.principal.lowercased().hasPrefix(prefix) }
    if let newest = keys.max(by: { ($0.time, $0.version) < ($1.time, $1.version) }) {
      return newest
    }
    throw Problem(
      .kerberosPrincipalMissing, subject: description,
      detail: "it has no key for nfs/\(host ?? "HOST")")
  }

  /// Returns the principal that logs in with a key. In Active Directory only the computer account
  /// can log in, and its services share its key.
  func account(of key: Entry) -> String {
    ((try? entries().last { $0.isComputer && $0.version == key.version }) ?? key).principal
  }

  /// Whether a KDC replies to the first message of a login. No key is used, so a KDC that requires
  /// pre-authentication, as Active Directory does, issues no ticket and audits no login.
  func reachesKDC(as principal: String) -> Bool {
    var hasReplied = false
    withUnsafeMutablePointer(to: &hasReplied) { flag in
      _ = try? open { context, _ in
        let hook: krb5_post_recv_fn = { _, flag, code, _, _, _, _ in
          if code == 0 { flag?.storeBytes(of: true, as: Bool.self) }
          // After any other error, the library would try again at the primary KDC.
          return krb5_error_code(KRB5_KDC_UNREACH)
        }
        krb5_set_kdc_recv_hook(context, hook, flag)
        var client = krb5_principal?.none
        var ticket = krb5_creds()
        let code = krb5_parse_name(context, principal, &client)
        guard code == 0 else { return code }
        defer { krb5_free_principal(context, client) }
        return krb5_get_init_creds_password(context, &ticket, client, nil, nil, nil, 0, nil, nil)
      }
    }
    return hasReplied
  }

  /// Tests a key and this host's clock by asking the KDC for a ticket, as `kinit -k` does.
  public func verify(_ key: Entry) -> KeyStatus {
    func fault(_ kind: Problem.Kind, _ text: String) -> KeyStatus {
      let detail = "\(key.principal), version \(key.version): \(text)"
      return .faulty(Problem(kind, subject: description, detail: detail))
    }
    var skewSeconds = 0
    do throws(Failure) {
      try open { context, keytab in
        var client = krb5_principal?.none
        var ticket = krb5_creds()
        var code = krb5_parse_name(context, account(of: key), &client)
        guard code == 0 else { return code }
        defer { krb5_free_principal(context, client) }
        code = krb5_get_init_creds_keytab(context, &ticket, client, keytab, 0, nil, nil)
        skewSeconds = abs(Int(UInt32(bitPattern: ticket.times.authtime)) - time(nil))
        krb5_free_cred_contents(context, &ticket)
        return code
      }
    } catch {
      return switch error.code {
      case KRB5KDC_ERR_PREAUTH_FAILED, KRB5KRB_AP_ERR_BAD_INTEGRITY:
        fault(.kerberosKeyStale, "it does not match the KDC's current key")
      case KRB5KRB_AP_ERR_SKEW, KRB5_KDCREP_SKEW: fault(.kerberosClockSkew, error.text)
      // The KDC may also be the name server through which the library finds it.
      case KRB5_KDC_UNREACH, KRB5_REALM_UNKNOWN, KRB5_REALM_CANT_RESOLVE: .unreachable(error.text)
      default: .unknown(error.text)
      }
    }
    guard skewSeconds > Self.skewLimitSeconds else { return .current }
    return fault(.kerberosClockSkew, "the KDC's clock differs from this host's by \(skewSeconds) s")
  }

  /// Returns the encryption types that krb5.conf permits, in the order in which Linux prefers them.
  ///
  /// A client offers only the encryption types that it ranks above its ticket's type (RFC 4537).
  /// The server must use the same ranking, or one client's contexts could get different types.
  /// Linux sizes a mount's reply buffers for its first context (`gss_update_rslack`), and
  /// Linux 7.2 fails with EIO if a later context has a longer checksum.
  func encryptionTypes() throws(GSSError) -> [krb5_enctype] {
    var permitted: [krb5_enctype] = []
    do throws(Failure) {
      try open { context, _ in
        var list: UnsafeMutablePointer<krb5_enctype>?
        let code = krb5_get_permitted_enctypes(context, &list)
        while let type = list?[permitted.count], type != ENCTYPE_NULL { permitted.append(type) }
        krb5_free_enctypes(context, list)
        return code
      }
    } catch {
      throw GSSError(error.text)
    }
    let first = [ENCTYPE_AES256_CTS_HMAC_SHA384_192, ENCTYPE_AES128_CTS_HMAC_SHA256_128]
    return first.filter(permitted.contains) + permitted.filter { !first.contains($0) }
  }

  /// Returns the name under which rpc.gssd looks for the server at a numeric address, which is the
  /// result of a reverse lookup; nil if there is none.
  public static func hostName(of address: String, duringOutage previous: String? = nil) -> String? {
    var hints = addrinfo()
    var found = UnsafeMutablePointer<addrinfo>?.none
    hints.ai_flags = AI_NUMERICHOST
    guard getaddrinfo(address, nil, &hints, &found) == 0, let info = found?.pointee else {
      return nil
    }
    defer { freeaddrinfo(found) }
    var name = [CChar](repeating: 0, count: 1025)
    let status = getnameinfo(info.ai_addr, info.ai_addrlen, &name, 1025, nil, 0, NI_NAMEREQD)
    if status == EAI_AGAIN { return previous }
    return status == 0 ? String(terminated: name) : nil
  }

  private struct Failure: Error {
    let code: Int
    let text: String
  }

  private func open(_ body: (krb5_context?, krb5_keytab?) -> krb5_error_code) throws(Failure) {
    var context = krb5_context?.none
    var keytab = krb5_keytab?.none
    func check(_ code: krb5_error_code) throws(Failure) {
      guard code != 0 else { return }
      let text = krb5_get_error_message(context, code)
      defer { krb5_free_error_message(context, text) }
      throw Failure(code: Int(code), text: text.map { String(cString: $0) } ?? "error \(code)")
    }
    try check(krb5_init_context(&context))
    defer { krb5_free_context(context) }
    try check(
      path.map { krb5_kt_resolve(context, $0, &keytab) } ?? krb5_kt_default(context, &keytab))
    defer { krb5_kt_close(context, keytab) }
    try check(body(context, keytab))
  }
}

extension String {
  init(terminated text: [CChar]) {
    self.init(decoding: text.prefix { $0 != 0 }.map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self)
  }
}
