import NFSv4
import NIOCore
import XDR

/// A wrapper that makes `FileAttributes` XDR-codable, with the checks of its decoder.
struct AttributeWire: XDRCodable, Equatable {
  var attributes = FileAttributes()

  init(_ change: (inout FileAttributes) -> Void) { change(&attributes) }

  init(from decoder: inout XDRDecoder) throws(XDRError) {
    attributes = try FileAttributes(decoding: try Fattr4(from: &decoder))
  }

  func encode(to encoder: inout XDREncoder) {
    attributes.encode(mask: FileAttributes.known, to: &encoder)
  }

  /// One attribute's number in the RFCs, and a value for it.
  struct Sample: Sendable {
    let number: Int
    let assign: @Sendable (inout FileAttributes) -> Void
  }

  /// Every supported attribute together.
  static let all = AttributeWire { all in
    for sample in samples { sample.assign(&all) }
  }

  /// Every supported attribute, in order of their numbers.
  static let samples: [Sample] = [
    Sample(number: 0) { $0.supportedAttrs = Bitmap4(3, 0, 4) },
    Sample(number: 1) { $0.type = .NF4LNK },
    Sample(number: 2) { $0.fhExpireType = 2 },
    Sample(number: 3) { $0.change = 0x0102_0304_0506_0708 },
    Sample(number: 4) { $0.size = 4096 },
    Sample(number: 5) { $0.linkSupport = true },
    Sample(number: 6) { $0.symlinkSupport = false },
    Sample(number: 7) { $0.namedAttr = true },
    Sample(number: 8) { $0.fsid = Fsid4(major: 1, minor: 2) },
    Sample(number: 9) { $0.uniqueHandles = true },
    Sample(number: 10) { $0.leaseTime = 90 },
    Sample(number: 11) { $0.rdattrError = .NFS4ERR_ACCESS },
    Sample(number: 12) { $0.acl = [WireSample.ace] },
    Sample(number: 13) { $0.aclsupport = 3 },
    Sample(number: 15) { $0.cansettime = true },
    Sample(number: 16) { $0.caseInsensitive = false },
    Sample(number: 17) { $0.casePreserving = true },
    Sample(number: 18) { $0.chownRestricted = true },
    Sample(number: 19) { $0.filehandle = NfsFh4(ByteBuffer(bytes: [1, 2, 3, 4, 5])) },
    Sample(number: 20) { $0.fileid = 20 },
    Sample(number: 21) { $0.filesAvail = 21 },
    Sample(number: 22) { $0.filesFree = 22 },
    Sample(number: 23) { $0.filesTotal = 23 },
    Sample(number: 24) {
      $0.fsLocations = FsLocations4(
        fsRoot: ["a"], locations: [.init(servers: ["::1"], rootpath: ["b", "c"])])
    },
    Sample(number: 26) { $0.homogeneous = true },
    Sample(number: 27) { $0.maxfilesize = 27 },
    Sample(number: 28) { $0.maxlink = 28 },
    Sample(number: 29) { $0.maxname = 255 },
    Sample(number: 30) { $0.maxread = 1 << 20 },
    Sample(number: 31) { $0.maxwrite = 1 << 21 },
    Sample(number: 33) { $0.mode = 0o755 },
    Sample(number: 34) { $0.noTrunc = true },
    Sample(number: 35) { $0.numlinks = 35 },
    Sample(number: 36) { $0.owner = .id(1000) },
    Sample(number: 37) { $0.ownerGroup = .name(Array("wheel@example".utf8)) },
    Sample(number: 38) { $0.quotaAvailHard = 38 },
    Sample(number: 39) { $0.quotaAvailSoft = 39 },
    Sample(number: 40) { $0.quotaUsed = 40 },
    Sample(number: 41) { $0.rawdev = Specdata4(specdata1: 8, specdata2: 1) },
    Sample(number: 42) { $0.spaceAvail = 42 },
    Sample(number: 43) { $0.spaceFree = 43 },
    Sample(number: 44) { $0.spaceTotal = 44 },
    Sample(number: 45) { $0.spaceUsed = 45 },
    Sample(number: 47) { $0.timeAccess = Nfstime4(seconds: 47, nseconds: 1) },
    Sample(number: 48) { $0.timeAccessSet = .clientTime(Nfstime4(seconds: 48, nseconds: 2)) },
    Sample(number: 50) { $0.timeCreate = Nfstime4(seconds: 50, nseconds: 3) },
    Sample(number: 51) { $0.timeDelta = Nfstime4(seconds: 0, nseconds: 1) },
    Sample(number: 52) { $0.timeMetadata = Nfstime4(seconds: 52, nseconds: 4) },
    Sample(number: 53) { $0.timeModify = Nfstime4(seconds: -1, nseconds: 5) },
    Sample(number: 54) { $0.timeModifySet = .serverTime },
    Sample(number: 55) { $0.mountedOnFileid = 55 },
    Sample(number: 62) { $0.fsLayoutTypes = [1, 4] },
    Sample(number: 64) { $0.layoutTypes = [1] },
    Sample(number: 65) { $0.layoutBlksize = 65536 },
    Sample(number: 66) { $0.layoutAlignment = 4096 },
    Sample(number: 68) {
      $0.mdsthreshold = [
        ThresholdItem4(layoutType: 1, hintset: Bitmap4(1), hintlist: [0, 0, 0, 0, 0, 0, 16, 0])
      ]
    },
    Sample(number: 74) { $0.modeSetMasked = ModeMasked4(valueToSet: 0o22, maskBits: 0o777) },
    Sample(number: 75) { $0.suppattrExclcreat = Bitmap4(0x10) },
    Sample(number: 76) { $0.fsCharsetCap = 1 },
    Sample(number: 77) { $0.cloneBlksize = 4096 },
    Sample(number: 78) { $0.spaceFreed = 78 },
    Sample(number: 79) { $0.changeAttrType = .NFS4_CHANGE_TYPE_IS_VERSION_COUNTER },
    Sample(number: 81) { $0.modeUmask = ModeUmask4(mode: 0o666, umask: 0o22) },
    Sample(number: 82) { $0.xattrSupport = true },
    Sample(number: 84) { $0.timeDelegAccess = Nfstime4(seconds: 84, nseconds: 1) },
    Sample(number: 85) { $0.timeDelegModify = Nfstime4(seconds: 85, nseconds: 2) },
    Sample(number: 86) {
      $0.openArguments = OpenArguments4(
        shareAccess: 1, shareDeny: 2, shareAccessWant: 3, openClaim: 4, createMode: 5)
    },
  ]
}
