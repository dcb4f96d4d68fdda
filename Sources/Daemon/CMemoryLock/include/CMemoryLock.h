// The calls for locking memory that Swift's Glibc lacks.
#pragma once

#include <stddef.h>
#include <stdint.h>

/// Removes RLIMIT_MEMLOCK if CAP_SYS_RESOURCE is permitted. That capability stays effective.
void cmemory_lock_allow(void);

/// mlock2(2) with MLOCK_ONFAULT. Returns 0 or the error number.
int cmemory_lock_on_fault(uintptr_t start, size_t bytes);
