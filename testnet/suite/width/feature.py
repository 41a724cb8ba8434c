"""How a feature declares its rows.

    class Doubling(Feature):
        name = "doubling"
        sizes = Sizes("number", small=1, large=1_000)

        @peer("NumPy")
        def library(self, watch: Stopwatch) -> Any:
            with watch:
                return 2 * np.arange(self.count)

        @interface("Python", library)
        def python(self, watch: Stopwatch) -> Any:
            numbers = np.arange(self.count)
            with watch:
                return self.bench.client.run("double.onnx", numbers).outputs["y"]

Only the block `with watch` is timed. `check` gets what the two methods return. A subclass has all
rows of its base.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

import numpy as np

from width.bench import Bench
from width.stopwatch import Stopwatch

Size = Literal["small", "large"]
Method = Callable[[Any, Stopwatch], Any]


@dataclass(frozen=True)
class Sizes:
    unit: str
    small: int
    large: int
    quick: int = 3
    """What `--quick` takes in place of any greater number."""


@dataclass(frozen=True)
class Peer:
    name: str
    """`{0.attribute}` stands for an attribute of the feature."""
    run: Method


@dataclass(frozen=True)
class NoPeer:
    reason: str


@dataclass(frozen=True)
class Interface:
    name: str
    peer: Peer | NoPeer
    run: Method
    """Without a peer, it checks its own answer."""


def peer(name: str) -> Callable[[Method], Peer]:
    return lambda method: Peer(name, method)


def interface(name: str, beside: Peer | NoPeer) -> Callable[[Method], Interface]:
    return lambda method: Interface(name, beside, method)


class Feature:
    """One feature with an input of one size."""

    name: ClassVar[str]
    sizes: ClassVar[Sizes]

    def __init__(self, bench: Bench, size: Size) -> None:
        self.bench = bench
        self.size = size
        count = self.sizes.small if size == "small" else self.sizes.large
        self.count = min(count, self.sizes.quick) if bench.mode == "quick" else count
        self.prepare()

    def prepare(self) -> None:
        """Makes the models and inputs that its rows share."""

    def describe_input(self) -> str:
        return f"{self.count:,} {self.sizes.unit}{'' if self.count == 1 else 's'}"

    def check(self, ours: Any, theirs: Any) -> None:
        """Raises an error unless our answer agrees with the peer's."""
        assert len(ours) > 0
        np.testing.assert_equal(ours, theirs)

    @classmethod
    def interfaces(cls) -> list[Interface]:
        members = (member for base in reversed(cls.__mro__) for member in vars(base).values())
        return [member for member in members if isinstance(member, Interface)]
