#define _GNU_SOURCE
#include "CSocketCloser.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t owner, closer;
static int failure;
static sem_t started;

// This is a copy of a process with threads, so it must not allocate memory or take locks.
static int run_closer(void *unused) {
  prctl(PR_SET_NAME, "p2pnfs-closer");
  prctl(PR_SET_PDEATHSIG, SIGRTMAX);
  int directory = open("/proc/self/fd", O_RDONLY | O_CLOEXEC);
  sigset_t death;
  sigemptyset(&death);
  sigaddset(&death, SIGRTMAX);
  while (getppid() == owner && sigwaitinfo(&death, NULL) < 0) {}
  _Alignas(struct dirent64) char entries[4096];
  for (long size; (size = syscall(SYS_getdents64, directory, entries, sizeof entries)) > 0;) {
    for (long offset = 0; offset < size;) {
      struct dirent64 *entry = (struct dirent64 *)(entries + offset);
      offset += entry->d_reclen;
      int file = atoi(entry->d_name), type;
      // Unlike fstat(2), this test never asks a file system.
      if (getsockopt(file, SOL_SOCKET, SO_TYPE, &type, &(socklen_t){sizeof type}) == 0) close(file);
    }
  }
  return 0;
}

// The signal is sent when the thread that made the process ends, so this one does nothing else.
static void *run_parent(void *unused) {
  static _Alignas(16) char stack[64 << 10];
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, NULL);
  closer = clone(run_closer, stack + sizeof stack, CLONE_FILES | SIGCHLD, NULL);
  if (closer < 0) failure = errno;
  sem_post(&started);
  for (;;) pause();
}

static void end_closer(void) {
  kill(closer, SIGKILL);
  waitpid(closer, NULL, 0);
}

int csocket_closer_start(void) {
  owner = getpid();
  sem_init(&started, 0, 0);
  pthread_t thread;
  int error = pthread_create(&thread, NULL, run_parent, NULL);
  if (error) return error;
  while (sem_wait(&started) < 0) {}
  if (!failure) atexit(end_closer);
  return failure;
}
