// The calls for locking and limiting memory that Swift's Glibc lacks.
#pragma once

#include <stddef.h>
#include <stdint.h>

/// Removes RLIMIT_MEMLOCK if CAP_SYS_RESOURCE is permitted. That capability stays effective.
void cmemory_lock_allow(void);

/// mlock2(2) with MLOCK_ONFAULT. Returns 0 or the error number.
int cmemory_lock_on_fault(uintptr_t start, size_t bytes);

/// Limits the number of malloc's arenas (M_ARENA_MAX). Call it before starting threads.
void cmemory_limit_arenas(int count);
