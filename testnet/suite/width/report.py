"""The table, with the worst ratio first."""

from collections.abc import Sequence

from width.measuring import Row

HEAD = """\
|feature|interface|input|CPU ratio|wall ratio|wall|client and gateway|one validator|all nodes\
|peer's CPU|peer|
|---|---|---|--:|--:|--:|--:|--:|--:|--:|---|"""
LEGEND = """
Times are in ms, and all but the wall time are those of the CPU. The CPU ratio is that of client,
gateway and one validator to the peer's. Marked rows follow the others:
‡ is mostly the fixed cost of a call, and † that of a job, with the wait for its blocks."""
# In the order of the table.
MARKS = ["", " ‡", " †"]


def table(rows: Sequence[Row]) -> str:
    return "\n".join([HEAD, *map(line, sorted(rows, key=rank)), LEGEND])


def mark(row: Row) -> str:
    growing, call, job = MARKS
    if not row.is_fixed_cost:
        return growing
    return job if row.ours.jobs else call


def rank(row: Row) -> tuple[bool, int, float]:
    """Rows without a peer come last, the dearest first."""
    badness = row.ours.compared / (row.theirs.client if row.theirs else 1)
    return row.theirs is None, MARKS.index(mark(row)), -badness


def line(row: Row) -> str:
    ours = row.ours
    given = row.input + mark(row)
    times = [number(1e3 * it) for it in (ours.wall, ours.client, ours.validator, ours.nodes)]
    if theirs := row.theirs:
        ratios = [number(ours.compared / theirs.client), number(ours.wall / theirs.wall)]
        figures = [*ratios, *times, number(1e3 * theirs.client)]
    else:
        figures = ["", "", *times, ""]
    return "|".join(["", row.feature, row.interface, given, *figures, row.peer, ""])


def number(value: float) -> str:
    decimals = 3 if value < 0.1 else 2 if value < 1 else 1 if value < 10 else 0
    return f"{value:,.{decimals}f}"
