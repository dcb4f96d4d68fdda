#pragma once

/// Starts a process that shares the caller's descriptors, and closes its sockets when it dies.
///
/// Linux closes them only when the last thread has ended, and one that waits for a disk cannot be
/// killed. Clients would wait on connections that nobody reads. Files stay open, so the cache stays
/// locked while a write may still complete.
///
/// Call it once and early, because the process keeps a copy of the caller's memory.
/// Returns 0 or the error number.
int csocket_closer_start(void);
