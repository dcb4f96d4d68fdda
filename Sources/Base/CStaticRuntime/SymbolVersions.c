#include "CStaticRuntime.h"

#include <link.h>
#include <math.h>
#include <stdio.h>

// On Debian 12, three functions that the Swift runtime calls have a newer symbol version than
// RHEL 9 provides (glibc 2.34 and GLIBCXX_3.4.29). Package.swift redirects those calls to the
// functions below with the linker's --wrap option.

double __wrap_hypot(double x, double y) { return (double)hypotl(x, y); }
float __wrap_hypotf(float x, float y) { return (float)hypotl(x, y); }

// std::condition_variable::wait. The newer version differs only in allowing thread cancellation.
void olderWait(void *condition, void *lock);
__asm__(".symver olderWait, "
        "_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE@GLIBCXX_3.4.11");
void __wrap__ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE(void *condition, void *lock) {
  olderWait(condition, lock);
}

/// Returns the table that an entry of the program's dynamic section points to, or NULL.
static const char *dynamicTable(long tag) {
  const struct link_map *program = _r_debug.r_map;
  for (const ElfW(Dyn) *entry = program->l_ld; entry->d_tag != DT_NULL; entry++) {
    if (entry->d_tag != tag) continue;
    // The loader adds the load address to some entries, but not to all.
    ElfW(Addr) address = entry->d_un.d_ptr;
    return (const char *)(address < program->l_addr ? address + program->l_addr : address);
  }
  return NULL;
}

int p2pnfs_required_glibc_minor(void) {
  const char *names = dynamicTable(DT_STRTAB);
  int newest = 0;
  for (const char *next = dynamicTable(DT_VERNEED); next != NULL;) {
    const ElfW(Verneed) *library = (const void *)next;
    const char *position = next + library->vn_aux;
    for (int index = 0; index < library->vn_cnt; index++) {
      const ElfW(Vernaux) *version = (const void *)position;
      int minor;
      if (sscanf(names + version->vna_name, "GLIBC_2.%d", &minor) == 1 && minor > newest) {
        newest = minor;
      }
      position += version->vna_next;
    }
    next = library->vn_next == 0 ? NULL : next + library->vn_next;
  }
  return newest;
}
