"""hold-connections.py ADDRESS PID...

Keeps the connections of processes to an address open in the background, as a frozen host does.
Linux's NFS server may discard a call that arrives together with the end of its connection.
"""

import contextlib
import ctypes
import os
import signal
import socket
import stat
import sys

PIDFD_GETFD = 438


def hold(address: str, pid: int) -> list[socket.socket]:
    process, held = os.pidfd_open(pid), []
    for number in os.listdir(f"/proc/{pid}/fd"):
        copy = ctypes.CDLL(None).syscall(PIDFD_GETFD, process, int(number), 0)
        if copy < 0:
            continue
        if not stat.S_ISSOCK(os.fstat(copy).st_mode):
            os.close(copy)
            continue
        with socket.socket(fileno=copy) as connection, contextlib.suppress(OSError):
            if connection.getpeername()[:1] == (address,):
                held.append(socket.socket(fileno=os.dup(copy)))
    return held


connections = [each for pid in sys.argv[2:] for each in hold(sys.argv[1], int(pid))]
if not connections:
    sys.exit(f"found no connection to {sys.argv[1]}")
if os.fork() == 0:
    for descriptor in range(3):
        os.close(descriptor)
    signal.pause()
