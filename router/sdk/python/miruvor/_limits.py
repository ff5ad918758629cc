"""Defaults and limits. Times are in seconds. docs/reference/client-protocol.md gives the reasons."""

import random

# Outlasts a leader election.
TIMEOUT = 10.0
MAX_ROUTERS = 32

MAX_MESSAGE_BYTES = 16 << 20
# Leaves room for a call's ID, session and trace.
MAX_CALL_BYTES = MAX_MESSAGE_BYTES - 256
MAX_BATCH_CALLS = 1024
MAX_BATCH_BYTES = 4 << 20
# While at least so many calls are sent and unanswered, new ones may wait some steps for others.
GATHER_MIN_SENT = 32
GATHER_STEP = 0.001
GATHER_STEPS = 8
# The least time between two searches for calls whose deadline has passed.
SWEEP_PAUSE = 0.01

# Small and large calls wait apart, so that an upload does not delay a lock's renewal. Together
# they stay below the 4,096 calls and 64 MiB at which a router stops reading.
SMALL_CALL_BYTES = 8 << 10
MAX_SMALL_CALLS = 2048
MAX_LARGE_BYTES = 16 << 20
# Bounds the calls that wait for those. Each counts with its size and its bookkeeping.
MAX_QUEUED_BYTES = 256 << 20
QUEUED_CALL_BYTES = 4 << 10
BATCH_GET_WIDTH = 256

# The limits of a router: the keys of a quiet transaction, and those of one read of a snapshot.
MAX_TRANSACTION_KEYS = 16384
SNAPSHOT_GET_KEYS = 1024

# Scans and watches on one connection. A router allows 1,024 calls, health checks included.
MAX_STREAMS = 1000
PROBE_AFTER = 1.0
PROBE_TIMEOUT = 3.0
# The steps in which PROBE_AFTER is measured. A health check is up to one step late.
PROBE_TICKS = 4
# A router may queue the check of a password for 10 s.
LOGIN_TIMEOUT = 15.0
CONNECT_TIMEOUT = 10.0
# When a connection without an answer opens spare channels.
SPARES_AFTER = (0.25, 0.5, 1.0, 2.0, 4.0, 6.0, 8.0)
# A stream that ends sooner does not reset the pause between reconnects.
STABLE_AFTER = 1.0

# The least time between two reads of a token's file or function, and the longest that one may take.
TOKEN_READ_PAUSE = 0.1
TOKEN_READ_TIMEOUT = 10.0

CLAIM_TTL = 10.0
MIN_VALIDITY = 0.1
# Bounds the removal of a key when the caller has given up, and the renewal and release of a snapshot.
CLEANUP_TIMEOUT = 1.0
# How often a scan renews its snapshot, as long as the application takes records.
RENEW_SNAPSHOT_EVERY = 2.0


def backoff(attempt: int, duration: float = 0) -> float:
    """Returns a random pause that doubles from 2 ms to 100 ms, or from the duration of an attempt to 8 times that."""
    return min(max(0.1, 8 * duration), max(0.002, duration) * (1 << min(attempt, 10))) * random.uniform(0.5, 1.5)
