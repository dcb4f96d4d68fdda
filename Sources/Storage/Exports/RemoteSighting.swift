import NFSv4
import ONCRPC

/// What a filer has said about one of its objects.
package struct RemoteSighting: Sendable {
  /// The filer's own.
  package var handle: NfsFh4
  package var attributes: FileAttributes
  /// Its reply to one user's ACCESS, if that came with the attributes.
  package var grant: (user: AuthsysParms, rights: Access4)?

  package init(
    _ handle: NfsFh4, _ attributes: FileAttributes,
    grant: (user: AuthsysParms, rights: Access4)? = nil
  ) {
    self.handle = handle
    self.attributes = attributes
    self.grant = grant
  }
}
