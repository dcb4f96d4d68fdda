import Foundation
import Glibc
import Testing

@testable import LocalDisk
@testable import TestTree

/// A way to build a file system reproducibly from a directory, and to mount the result.
enum ImageFormat: String, CaseIterable, CustomTestStringConvertible {
  case squashfs, erofs, iso9660, ext4, squashfuse
  /// A writable overlay whose lower layer is a squashfs image.
  case overlay

  var testDescription: String { rawValue }

  /// The formats that this host can build and mount.
  static let available = allCases.filter { format in
    guard let fixture = try? TreeFixture() else { return false }
    defer { fixture.unmount("export") }
    return (try? fixture.mountImage(format, of: ["a"], at: "export")) != nil
  }

  private static let uuid = "01234567-89ab-cdef-0123-456789abcdef"

  /// A shell command that builds `new.img` from `source`.
  fileprivate var build: String {
    switch self {
    case .squashfs, .squashfuse, .overlay:
      "mksquashfs source new.img -quiet -no-progress -processors 1 -all-time 1000 -mkfs-time 1000"
    case .erofs: "mkfs.erofs --quiet -T 1000 -U \(Self.uuid) new.img source"
    case .iso9660: "genisoimage -quiet -R -o new.img source"
    case .ext4:
      """
      export E2FSPROGS_FAKE_TIME=1000000000
      mkfs.ext4 -q -I 256 -U \(Self.uuid) -E hash_seed=\(Self.uuid) -d source new.img 2M
      for name in $(ls source); do echo "sif $name ctime @1000"; done | debugfs -w -f - new.img
      """
    }
  }

  /// A shell command that mounts `image` at a directory.
  fileprivate func mount(at path: String) -> String {
    switch self {
    case .squashfs, .erofs, .iso9660, .ext4: "attach image \(path) -r"
    case .squashfuse:
      // Foundation waits until a socket that its child inherits is closed, so the daemon must not
      // keep it.
      """
      bash -c 'for fd in $(ls /proc/$$/fd); do [ $fd -le 2 ] || eval "exec $fd>&-"; done
        exec squashfuse_ll image \(path)'
      """
    case .overlay:
      """
      mkdir -p lower upper work
      attach image lower -r
      mount -t overlay -o xino=on,lowerdir=$PWD/lower,upperdir=$PWD/upper,workdir=$PWD/work \
        overlay \(path)
      umount -l lower
      """
    }
  }
}

extension Trait where Self == ConditionTrait {
  /// Skips the test where no format can be built and mounted.
  static var needsImages: Self {
    .enabled(if: !ImageFormat.available.isEmpty, "this host cannot build or mount any image")
  }

  /// Skips the test, with the reason, where the format cannot be built or mounted.
  static func needs(image format: ImageFormat) -> Self {
    .enabled(
      if: ImageFormat.available.contains(format),
      "this host cannot build or mount \(format.rawValue)")
  }
}

extension TreeFixture {
  /// Builds an image of files with equal sizes and times, each containing its own name, writes it
  /// over the file `image`, and mounts it.
  func mountImage(_ format: ImageFormat, of names: [String], at path: String) throws {
    try buildImage(format, of: names)
    try shell("cat new.img > image\n" + format.mount(at: path))
  }

  /// Builds the file `new.img`.
  func buildImage(_ format: ImageFormat, of names: [String]) throws {
    try shell(
      """
      rm -rf source new.img; mkdir source
      for name in \(names.joined(separator: " ")); do printf $name > source/$name; done
      touch -d @1000 source/* source
      \(format.build)
      """)
  }

  /// Mounts the file `image` as it is.
  func remountImage(_ format: ImageFormat, at path: String) throws {
    unmount(path)
    try shell(format.mount(at: path))
  }

  /// Unmounts everything at a directory. Removing the directory also detaches the copies in mount
  /// namespaces that other tests have created meanwhile.
  func unmount(_ name: String) {
    while umount2(path(name), Int32(MNT_DETACH)) == 0 {}
    rmdir(path(name))
    mkdir(path(name), 0o755)
  }
}
