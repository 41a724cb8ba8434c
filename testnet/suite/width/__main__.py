"""Reads the options, and prepares this process before NumPy and the peers are imported."""

import argparse
import logging
import os
import pathlib
import sys
import warnings

SUITE = pathlib.Path(__file__).resolve().parents[1]
PACKAGE = SUITE.parents[1] / "clients/python/src"


def main() -> None:
    # Python has put this folder first, where its modules would hide others.
    sys.path[:1] = [str(SUITE), str(PACKAGE)]
    # Threads that wait for work would add to a peer's CPU time.
    os.environ |= {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "RAYON_NUM_THREADS": "1"}
    # So would compiling its libraries each time that it starts.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False
    # An import lists the rules of each column.
    logging.disable(logging.WARNING)
    # The answers of a language model are cut off on purpose.
    warnings.filterwarnings("ignore", ".*shortened_answer")
    import width

    parser = argparse.ArgumentParser(
        prog="width", description=width.__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument(
        "--only",
        nargs="+",
        default=[""],
        metavar="PATTERN",
        help='regular expressions, of which one must be found in "FEATURE: INTERFACE"',
    )
    parser.add_argument("--quick", action="store_true", help="only show that every row works")
    given = parser.parse_args()

    from width import bench, measuring, report
    from width.features import FEATURES

    chosen = measuring.choose(FEATURES, given.only)
    if not chosen:
        parser.error("no row matches")
    with bench.running(given.palisade, "quick" if given.quick else "full") as running:
        rows, failed = measuring.measure_all(running, chosen)
    print(report.table(rows))
    if failed:
        sys.exit(f"these rows have failed: {'; '.join(failed)}")


if __name__ == "__main__":
    main()
