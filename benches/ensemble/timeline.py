#!/usr/bin/env python3
"""Shows where the time of a single write goes, from the system calls of the client and of three servers.

usage: timeline.py BENCH PROGRAM

BENCH is the built ensemble-bench, and PROGRAM is quorate. Needs perf, with the permission to trace system calls.
"""

import re
import statistics
import subprocess
import sys
import tempfile
from collections import Counter

# Each step ends with a system call of a thread. The first starts when the client sends its request.
STEPS = [
    ("the leader wakes up and reads the request", "leader", "tokio-rt-worker", "exit_recvfrom"),
    ("its node validates the write, and wakes the thread of the log", "leader", "quorate-log", "enter_pwrite64"),
    ("the proposal reaches the thread of the first follower's log", "follower", "quorate-log", "enter_pwrite64"),
    ("the follower writes its log", "follower", "quorate-log", "enter_fdatasync"),
    ("it syncs the log, at the same time as the other servers", "follower", "quorate-log", "exit_fdatasync"),
    ("its node wakes up and acknowledges", "follower", "quorate-quorum", "enter_writev"),
    ("the leader wakes up and reads the acknowledgement", "leader", "quorate-quorum", "exit_recvfrom"),
    ("it applies the write, and wakes its thread for clients", "leader", "tokio-rt-worker", "enter_sendto"),
    ("the client wakes up and reads the reply", "client", None, "exit_recvfrom"),
]


def trace(bench, program):
    """Returns the process, the thread, the time in microseconds and the name of each system call."""
    events = ",".join({f"syscalls:sys_{call}" for *_, call in STEPS})
    with tempfile.TemporaryDirectory() as folder:
        load = [bench, "--program", program, "--plot", f"{folder}/plot.svg"]
        load += "--systems quorate --workloads one-write --rounds 1 --seconds 4 --warm-up 0".split()
        subprocess.run(["perf", "record", "-q", "-o", f"{folder}/trace", "-e", events, *load], check=True)
        text = subprocess.check_output(["perf", "script", "-i", f"{folder}/trace", "-F", "comm,pid,time,event"], text=True)
    lines = re.findall(r"(\S+) +(\d+) +([\d.]+): +syscalls:sys_(\w+)", text)
    return [(process, thread, float(time) * 1e6, call) for thread, process, time, call in lines]


def writes(calls):
    """Yields the durations of the steps of each write. Skips writes whose steps came in another order."""
    replies = Counter(process for process, thread, _, _ in calls if thread == "tokio-rt-worker")
    leader = replies.most_common(1)[0][0]
    times, follower = [], None
    for process, thread, time, call in calls:
        if process == leader:
            event = ("leader", thread, call)
        elif process not in replies:
            event = ("client", None, call)
        elif follower in (None, process):
            event = ("follower", thread, call)
        else:
            continue
        if event == ("client", None, "enter_writev"):
            times, follower = [time], None
        elif times and event == STEPS[len(times) - 1][1:]:
            times.append(time)
            if event[0] == "follower":
                follower = process
            if len(times) > len(STEPS):
                yield [end - start for start, end in zip(times, times[1:])]
                times = []


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    ordered = sorted(writes(trace(*sys.argv[1:])), key=sum)
    # Unlike medians, the means of the middle half add up to the total.
    typical = ordered[len(ordered) // 4 : 3 * len(ordered) // 4]
    print(f"\n{len(ordered)} writes\n\n| step | µs |\n|---|---:|")
    for (title, *_), durations in zip(STEPS, zip(*typical)):
        print(f"| {title} | {statistics.mean(durations):.0f} |")
    print(f"| total | {statistics.mean(map(sum, typical)):.0f} |")


if __name__ == "__main__":
    main()
