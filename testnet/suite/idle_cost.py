"""Measures what a default testnet costs while nobody uses it, and how quickly it answers after a pause.

    python testnet/suite/idle_cost.py PALISADE [OTHER_PALISADE]

The testnets of all binaries run at the same time, so that they are compared under the same conditions.
"""

import argparse
import contextlib
import pathlib
import statistics
import time

import local_net

DIGITS = local_net.ROOT / "examples/digits"
JOB = ["run", DIGITS / "digits.onnx", "--input", DIGITS / "samples/digit-00.npy"]
# Longer than the blocks that follow a job, and no multiple of a block interval.
PAUSE_SECONDS = 7.3


def usage(net):
    """Seconds of CPU time and bytes written to the disk so far, by the supervisor and all its descendants."""
    seconds = local_net.cpu_seconds_by_process([net.description()["supervisor_pid"]])
    return sum(seconds.values()), sum(map(bytes_written, seconds))


def bytes_written(pid):
    counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counters["write_bytes"])


def job_seconds(net):
    start = time.monotonic()
    net.palisade(*JOB)
    return time.monotonic() - start


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("programs", nargs="+", type=pathlib.Path)
    parser.add_argument("--seconds", type=int, default=120, help="how long the testnets stay idle")
    parser.add_argument("--jobs", type=int, default=9, help="how many jobs each gets afterwards")
    given = parser.parse_args()
    with contextlib.ExitStack() as stack:
        nets = [stack.enter_context(local_net.started(program)) for program in given.programs]
        for net in nets:
            net.palisade(*JOB)
        time.sleep(PAUSE_SECONDS)
        before = [usage(net) for net in nets]
        time.sleep(given.seconds)
        after = [usage(net) for net in nets]
        turns = []
        for _ in range(given.jobs):
            turns.append([job_seconds(net) for net in nets])
            time.sleep(PAUSE_SECONDS)
    for program, start, end, jobs in zip(given.programs, before, after, zip(*turns)):
        cores, bytes_a_second = ((last - first) / given.seconds for first, last in zip(start, end))
        print(
            f"{program}: {cores:.1%} of a core, {bytes_a_second * 3600 / 1e6:.0f} MB written an hour; "
            f"next job {jobs[0]:.2f} s, median {statistics.median(jobs):.2f} s, slowest {max(jobs):.2f} s"
        )


if __name__ == "__main__":
    main()
