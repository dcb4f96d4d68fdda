// Support for the released programs, which link the Swift runtime statically.
#pragma once

/// Returns N for the newest symbol version GLIBC_2.N that this program refers to, or 0 if there is
/// none. The dynamic loader refuses to start the program with an older C library.
int p2pnfs_required_glibc_minor(void);
