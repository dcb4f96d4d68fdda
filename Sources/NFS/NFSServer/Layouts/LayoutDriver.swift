import NFSv4
import NIOCore

/// Encodes the parts of pNFS that depend on the layout type (RFC 8881 §12.2.7).
///
/// The server chooses the data server and keeps the layout state. Every layout covers a whole file,
/// is for reading, and sends all reads to one data server.
public protocol LayoutDriver: Sendable {
  /// The only layout type that the server offers.
  var type: Layouttype4 { get }
  /// The maximum number of data servers that clients accept in one device.
  var deviceListLimit: Int { get }

  /// The body of a layout.
  /// - Parameter handle: the filehandle that the client presents to the data server.
  func layout(for handle: NfsFh4, on device: Deviceid4) -> LayoutContent4

  /// The encoded size in bytes of a `layout4` whose filehandle has `handleBytes` bytes.
  func layoutByteCount(handleBytes: Int) -> Int

  /// The body of a device.
  /// - Parameters:
  ///   - servers: the addresses of each data server.
  ///   - selected: the index of the data server that the client is to read from.
  func deviceAddress(servers: [[Netaddr4]], selected: Int) -> DeviceAddr4
}

/// The files layout (RFC 8881 §13), with a single stripe.
public struct FilesLayoutDriver: LayoutDriver {
  /// The size of a layout with an empty filehandle.
  private static let emptyLayoutBytes = Layout4(
    offset: 0, length: 0, iomode: .LAYOUTIOMODE4_READ,
    content: FilesLayoutDriver().layout(for: NfsFh4(ByteBuffer()), on: Deviceid4(high: 0, low: 0))
  ).xdr.readableBytes

  private let stripeUnitBytes: UInt32

  /// - Parameter stripeUnitBytes: at least the size of a client's READ, so that none is split.
  public init(stripeUnitBytes: UInt32 = 4 * 1024 * 1024) { self.stripeUnitBytes = stripeUnitBytes }

  public var type: Layouttype4 { .NFSV4_1_FILES }

  /// How many multipath entries a stock client accepts.
  public var deviceListLimit: Int { 256 }

  public func layout(for handle: NfsFh4, on device: Deviceid4) -> LayoutContent4 {
    let body = NfsvFileLayout4(
      deviceid: device, util: NflUtil4(rawValue: stripeUnitBytes), firstStripeIndex: 0,
      patternOffset: 0, fhList: [handle])
    return LayoutContent4(type: type, body: body.xdr)
  }

  public func layoutByteCount(handleBytes: Int) -> Int {
    Self.emptyLayoutBytes + (handleBytes + 3) / 4 * 4
  }

  public func deviceAddress(servers: [[Netaddr4]], selected: Int) -> DeviceAddr4 {
    let address = NfsvFileLayoutDsAddr4(stripeIndices: [UInt32(selected)], multipathDsList: servers)
    return DeviceAddr4(layoutType: type, addrBody: address.xdr)
  }
}
