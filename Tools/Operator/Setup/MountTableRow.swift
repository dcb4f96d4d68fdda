// This is the only file that passes pointers to libmount.

import CMount
import Glibc

/// A line of fstab(5) or proc_pid_mountinfo(5), as libmount reads it, without octal escapes.
///
/// libmount is not used to write tables, because it reformats every line and drops some comments.
struct MountTableRow {
  let source: String
  let target: String
  let type: String
  /// The options of a line of fstab; nil if it has none.
  let options: String?

  // Only mountinfo has the other fields.
  let id: Int32
  let parentID: Int32
  /// The device number, such as "0:50".
  let device: String
  let mountOptions: String
  let fileSystemOptions: String
  /// Tags such as `shared:1`, separated by spaces.
  let optionalFields: String

  /// Returns the valid lines of a table. libmount recognizes the format by the first line.
  static func parse(_ text: String) -> [MountTableRow] {
    let table: OpaquePointer? = mnt_new_table()
    defer { mnt_unref_table(table) }
    var bytes: [UInt8] = Array(text.utf8)
    bytes.withUnsafeMutableBytes { buffer in
      guard let stream = fmemopen(buffer.baseAddress, buffer.count, "r") else { return }
      defer { fclose(stream) }
      mnt_table_parse_stream(table, stream, "table")
    }
    let iterator: OpaquePointer? = mnt_new_iter(Int32(MNT_ITER_FORWARD))
    defer { mnt_free_iter(iterator) }
    var rows: [MountTableRow] = []
    var row: OpaquePointer?
    while mnt_table_next_fs(table, iterator, &row) == 0 { rows.append(MountTableRow(row)) }
    return rows
  }

  private init(_ row: OpaquePointer?) {
    func text(_ field: UnsafePointer<CChar>?) -> String? { field.map { String(cString: $0) } }
    source = text(mnt_fs_get_source(row)) ?? ""
    target = text(mnt_fs_get_target(row)) ?? ""
    type = text(mnt_fs_get_fstype(row)) ?? ""
    options = text(mnt_fs_get_options(row))
    id = mnt_fs_get_id(row)
    parentID = mnt_fs_get_parent_id(row)
    let number: dev_t = mnt_fs_get_devno(row)
    device = "\(gnu_dev_major(number)):\(gnu_dev_minor(number))"
    mountOptions = text(mnt_fs_get_vfs_options(row)) ?? ""
    fileSystemOptions = text(mnt_fs_get_fs_options(row)) ?? ""
    optionalFields = text(mnt_fs_get_optional_fields(row)) ?? ""
  }
}
