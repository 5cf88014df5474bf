"""Runs the tests in a directory like `python -m unittest discover`, and ends them if they hang."""

import faulthandler
import os
import signal
import sys
import threading
import time
import unittest

LIMIT_SECONDS = 300
THREADS = "/proc/self/task"


def limit_time() -> None:
    """Ends this process after the limit, with the stacks of its threads. A forked process needs its own alarm."""
    faulthandler.register(signal.SIGALRM, chain=True)
    signal.alarm(LIMIT_SECONDS)


def await_joined_threads() -> None:
    """Waits until the joined threads have really ended.

    Thread.join returns before OpenSSL has freed the thread's state, for which OpenSSL takes a global lock. A
    process that is forked meanwhile inherits that lock, and hangs in its first handshake. The tests of a
    release cannot be changed, so this file waits before each fork.
    """
    while os.path.isdir(THREADS) and len(os.listdir(THREADS)) > threading.active_count():
        time.sleep(0.001)


if __name__ == "__main__":
    limit_time()
    os.register_at_fork(before=await_joined_threads, after_in_child=limit_time)
    unittest.main(module=None, argv=["unittest", "discover", "--verbose", "--start-directory", sys.argv[1]])
