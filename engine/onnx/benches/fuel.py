#!/usr/bin/env python3
"""A fuzzer that searches for the graphs with the most nanoseconds for a unit of fuel.

    fuel.py [PROGRAM] [--seconds S] [--only REGEX] [--corpus FILE] [--seed N] [--palisade PALISADE]

It starts from the operator tests of the `onnx` package and our own, and changes their sizes,
types, values, attributes, and numbers of inputs and outputs. For each operator, element type and order of size it
keeps the slowest case and goes on from there (MAP-Elites: Mouret and Clune, arXiv:1504.04909). Cases run in a
`Loop`, as an attacker's would.

About 1 is right on the reference host. Fails if a case takes more than 10, or if the engine dies. A later search
with the same `--corpus` measures all cases again and continues. With `--palisade`, it also measures small imported
models of every family and precision.
"""

import copy
import dataclasses
import math
import pathlib
import pickle
import random
import re
import sys
import time
import warnings

import numpy as np
import onnx
from onnx import AttributeProto, helper, numpy_helper

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/suite"))
import engine
import fuel_seeds
import imported
import official

RATIO_MAX = 10
# Limits of a case, which should end within some milliseconds.
ELEMENTS = 1 << 22
TEXT_BYTES = 1 << 22
FUEL = 100_000_000
# A case is repeated until it takes this many nanoseconds and fuel, so that the start of a run does not count.
WORK_MIN = 400_000
ANY_RUN_NANOSECONDS = 30_000_000
# The engine never frees the image of a case.
CASES_PER_PROCESS = 300
OPSET_MIN = 9
OPSET_MAX = 25
NOISE = np.random.default_rng(1).random(ELEMENTS)
FLOATS = [0.0, -1.0, 1e-40, 1e-310, 1e-20, 1e-3, 0.5, 88.0, 1e4, 1e22, 3e38, 1e300, math.inf, math.nan]
TEXTS = ["", " ", "a", "a ", "É", "ﬃ", "İ", "𐐀", "1", "1e-310", "[a-z]+", "."]


@dataclasses.dataclass
class Operand:
    """An input, whose `values` repeat until they fill its shape. A `spread` makes them random or sorted."""

    values: np.ndarray
    shape: list
    spread: tuple | None = None
    is_constant: bool = False

    def array(self):
        count = math.prod(self.shape)
        dtype = self.values.dtype
        if dtype == object and not self.values.size:
            return np.full(self.shape, "", object)
        if self.spread is None:
            return np.resize(self.values, self.shape)
        order, scale = self.spread
        numbers = {"random": NOISE[:count], "rising": np.arange(count) / max(count, 1)}[order] * scale
        if dtype == object:
            return np.char.add(str(self.values.flat[0]), numbers.astype(np.int64).astype(str)).reshape(self.shape)
        return numbers.astype(dtype).reshape(self.shape)

    def is_too_large(self):
        count = math.prod(self.shape)
        longest = max(map(len, self.values.flat), default=0) + 16 if self.values.dtype == object else 0
        return count > ELEMENTS or count * longest > TEXT_BYTES or len(self.shape) > 8

    def is_list(self):
        """Whether it may be a shape, a count or a list of axes."""
        return self.values.dtype.kind == "i" and self.values.size == math.prod(self.shape) <= 16 and not self.spread


@dataclasses.dataclass
class Case:
    """A model of which `subject` is the node to change."""

    model: onnx.ModelProto
    subject: int
    operands: dict
    ratio: float = 0.0

    @property
    def node(self):
        return self.model.graph.node[self.subject]

    def niche(self):
        first = next(iter(self.operands.values()), None)
        size = sum(math.prod(operand.shape) for operand in self.operands.values()) + self.node.ByteSize() // 64
        return self.node.op_type, first.values.dtype.name if first else "", size.bit_length() // 6

    def looped(self):
        """The bytes of a model that runs the nodes `trips` times, and its other inputs."""
        inputs = {name: operand.array() for name, operand in self.operands.items()}
        constants = [numpy_helper.from_array(inputs.pop(name), name) for name in self.constant_names()]
        ports = [onnx.ValueInfoProto(name=name) for name in ("fuzz.count", "fuzz.condition", "fuzz.state")]
        body = helper.make_graph(self.model.graph.node, "body", ports, ports[1:])
        loop = helper.make_node("Loop", ["fuzz.trips", "", "fuzz.trips"], ["fuzz.end"], body=body)
        model = engine.model_of([loop], 0, inputs | {"fuzz.trips": np.array(1)}, ["fuzz.trips"])
        model.graph.initializer.extend(constants)
        opsets = {"": 21} | {entry.domain: entry.version for entry in self.model.opset_import}
        opsets[""] = max(opsets[""], OPSET_MIN)
        del model.opset_import[:]
        model.opset_import.extend(helper.make_opsetid(*entry) for entry in opsets.items())
        return model.SerializeToString(), inputs

    def constant_names(self):
        return [name for name, operand in self.operands.items() if operand.is_constant]

    def __str__(self):
        def operand(it):
            values = it.spread or str(it.values.ravel()[:6].tolist())[:60]
            return f"{'const ' * it.is_constant}{it.values.dtype}{it.shape}={values}"

        def attribute(it):
            value = helper.get_attribute_value(it)
            count = f"{len(value)}×" if isinstance(value, list) and len(value) > 8 else ""
            return f"{it.name}={count}{' '.join(str(value).split())[:40]}"

        node = self.node
        parts = [*map(operand, self.operands.values()), *map(attribute, node.attribute)]
        return " ".join([f"{node.op_type} {len(node.input)}→{len(node.output)}", *parts]).replace(", ", ",")[:600]


def seeds(table, operators):
    """A case for each node of the examples that are not the expansion of another."""
    types = official.Scope(table).types | {"none"}
    for name, model, inputs in fuel_seeds.examples():
        if "_expanded" in name or model.functions or not official.types_of(model) <= types:
            continue
        constants = {tensor.name: numpy_helper.to_array(tensor) for tensor in model.graph.initializer}
        operands = {}
        for name, array in (inputs | constants).items():
            array = np.asarray(array)
            values = array.astype(object) if array.dtype.kind in "OSU" else array
            operands[name] = Operand(values.ravel(), list(array.shape), is_constant=name in constants)
        del model.graph.initializer[:]
        for subject, node in enumerate(model.graph.node):
            if node.op_type in operators:
                yield Case(model, subject, operands)


def subgraphs(node):
    return [attribute.g for attribute in node.attribute if attribute.HasField("g")]


def lists_of(node):
    """The attributes that are lists, as the fields that hold their items."""
    return [items for it in node.attribute for items in (it.ints, it.floats, it.strings) if items]


def repeated(items, length):
    return (list(items) * (length // len(items) + 1))[:length]


class Mutator:
    """Each method whose name starts with `change` changes a case in one way; most results are not valid."""

    def __init__(self, draw, table, cases):
        self.draw = draw
        self.rows = {row.name: row for row in table}
        self.dtypes = {official.name_of(code): code for code in range(1, 17)}
        self.known = {}
        for case in cases:
            for attribute in case.node.attribute:
                self.known.setdefault((case.node.op_type, attribute.name), []).append(attribute)
        changes = [getattr(self, name) for name in dir(self) if name.startswith("change")]
        self.changes = changes + 5 * [self.change_equal_numbers] + 2 * [self.change_length]

    def child(self, case):
        case = copy.deepcopy(case)
        for _ in range(self.draw.choice([1, 1, 2, 2, 3, 5])):
            try:
                self.draw.choice(self.changes)(case)
            except (IndexError, OverflowError, TypeError, ValueError):
                # The case has nothing of the kind to choose from, or a number does not fit its type.
                continue
        return case

    def number(self, old=1):
        bits = self.draw.choice([3, 6, 12, 20, 40])
        near = [old * 2, old * 8, old * 64, old // 2, old // 16, old + 1, old - 1]
        return self.draw.choice([0, 1, 1, *near, *(int(2 ** self.draw.uniform(0, bits)) for _ in range(4))])

    def operand(self, case):
        return self.draw.choice(list(case.operands.values()))

    def change_equal_numbers(self, case):
        """Scales a length, and with it most equal lengths and numbers, or their multiples."""
        operands = case.operands.values()
        lists = [it.shape for it in operands] + [it.values for it in operands if it.is_list()]
        lists += [it.ints for it in case.node.attribute if len(it.ints) <= 16]
        counts = [it for it in case.node.attribute if it.type == AttributeProto.INT]
        old = int(self.draw.choice([number for numbers in lists for number in numbers]))
        new = max(self.number(old), 0)
        share = self.draw.choice([0.5, 0.8, 1, 1])
        has_multiples = old > 1 and self.draw.random() < 0.4

        def scaled(number):
            fits = number == old or (has_multiples and number % old == 0)
            return (int(number) // old * new if old else new) if fits and self.draw.random() < share else number

        for numbers in lists[: self.draw.choice([len(operands), len(lists)])]:
            numbers[:] = [scaled(number) for number in numbers]
        for count in counts:
            count.i = scaled(count.i) if old > 1 else count.i

    def change_length(self, case):
        """Changes one axis of an input, or of all that have it."""
        shape = self.operand(case).shape
        axis = self.draw.randrange(len(shape)) - self.draw.choice([0, len(shape)])
        old = shape[axis]
        new = max(self.number(shape[axis]), 0)
        for other in self.draw.choice([[shape], [it.shape for it in case.operands.values()]]):
            if -len(other) <= axis < len(other) and other[axis] == old:
                other[axis] = new

    def change_rank(self, case):
        chosen = self.operand(case)
        rank = len(chosen.shape)
        length = self.draw.choice([1, 2, 3])
        axis = self.draw.randint(0, rank)
        grows = self.draw.random() < 0.7
        for operand in self.draw.choice([[chosen], case.operands.values()]):
            if len(operand.shape) == rank:
                operand.shape[axis : axis + (not grows)] = [length] * grows

    def change_type(self, case):
        old = self.operand(case).values.dtype
        code = self.dtypes[self.draw.choice(sorted(self.rows[case.node.op_type].types & self.dtypes.keys()))]
        new = helper.tensor_dtype_to_np_dtype(code)
        for operand in case.operands.values():
            if operand.values.dtype == old:
                operand.values = (operand.values.astype(str) if new == object else operand.values).astype(new)

    def change_values(self, case):
        operand = self.operand(case)
        dtype = operand.values.dtype
        operand.spread = None
        if self.draw.random() < 0.4:
            lengths = [length for it in case.operands.values() for length in it.shape]
            scale = self.draw.choice([*lengths, 2, self.number(), *FLOATS[1:-2]])
            operand.spread = self.draw.choice(["random", "rising"]), scale
        elif dtype == object:
            operand.values = np.array([self.text()], object)
        else:
            value = self.draw.choice([self.number(), -self.number(), self.draw.choice(FLOATS)])
            operand.values = np.full_like(operand.values, np.array(value).astype(dtype))

    def change_one_value(self, case):
        values = self.operand(case).values
        at = self.draw.randrange(len(values))
        values[at] = self.text() if values.dtype == object else self.number(int(values[at]))

    def text(self):
        return self.draw.choice(TEXTS) * min(self.number(), 1 << 16)

    def change_constness(self, case):
        operand = self.operand(case)
        operand.is_constant = not operand.is_constant

    def change_attribute(self, case):
        """Removes an attribute, or takes its value from another example, or at random."""
        node = case.node
        name, kind, *_ = self.draw.choice(self.rows[node.op_type].attributes)
        kept = [it for it in node.attribute if it.name != name]
        number = self.draw.choice([self.number(), self.draw.randint(-3, 16)])
        real = self.draw.choice(FLOATS)
        rank = self.draw.randint(1, 8)
        ints = self.draw.choice([self.draw.sample(range(rank), rank), [number] * rank])
        drawn = {"int": number, "float": real, "ints": ints, "floats": [real] * rank, "string": self.text()}
        choices = [[], *([it] for it in self.draw.choices(self.known.get((node.op_type, name), [None]), k=3) if it)]
        if kind.lower() in drawn:
            choices += 3 * [[helper.make_attribute(name, drawn[kind.lower()])]]
        attributes = copy.deepcopy(kept + self.draw.choice(choices))
        del node.attribute[:]
        node.attribute.extend(attributes)

    def change_listed_item(self, case):
        items = self.draw.choice(lists_of(case.node))
        at = self.draw.randrange(len(items))
        item = self.text().encode() if isinstance(items[at], bytes) else self.number(int(items[at]))
        if len(items) <= 16 and self.draw.random() < 0.5:
            items[:] = [item] * len(items)
        items[at] = item

    def change_list_lengths(self, case):
        """Repeats the items of all lists of one length, or of all lists. Some count upwards."""
        lists = lists_of(case.node)
        length = len(self.draw.choice(lists))
        factor = min(max(self.number(), 2), TEXT_BYTES // case.node.ByteSize())
        takes_all = self.draw.random() < 0.3
        for items in lists:
            if (takes_all or len(items) == length) and len(items) * factor <= 1 << 16:
                longer = repeated(items, len(items) * factor)
                if self.draw.random() < 0.3 and not isinstance(items[0], float):
                    longer = [it + (b"%d" % at if isinstance(it, bytes) else at) for at, it in enumerate(longer)]
                items[:] = longer

    def change_arity(self, case):
        """Repeats the last input or output, also those of the subgraphs."""
        node = case.node
        count = min(self.number(), 1 << 12, TEXT_BYTES // case.node.ByteSize())
        side = self.draw.choice(["inputs", "outputs", "both", "fewer"])
        if side == "fewer":
            self.draw.choice([node.input, node.output]).pop()
        if side in ("inputs", "both"):
            node.input.extend([node.input[-1]] * count)
            for graph in subgraphs(node):
                graph.input.extend([onnx.ValueInfoProto(name=f"in{len(graph.input) + at}") for at in range(count)])
        if side in ("outputs", "both"):
            is_named = self.draw.random() < 0.5
            node.output.extend([f"out{len(node.output) + at}" * is_named for at in range(count)])
            for graph in subgraphs(node):
                graph.output.extend([graph.output[-1]] * count)

    def change_opset(self, case):
        for entry in case.model.opset_import:
            if entry.domain == "":
                entry.version = self.draw.randint(OPSET_MIN, OPSET_MAX)


class Search:
    """The slowest case of each niche."""

    def __init__(self, program):
        self.engine = engine.Engine(program, patience=10, fuel=FUEL)
        self.elites = {}
        self.deaths = []
        self.tried = 0
        self.ran = 0

    def ratio(self, model, inputs, trips):
        """Nanoseconds for a unit of fuel, and the less of both for one trip."""
        answer = self.engine.answer(model, inputs | {"fuzz.trips": np.array(trips)})
        if answer.state in ("died", "panicked"):
            raise ChildProcessError(answer.reason)
        if answer.state == "answered":
            return answer.nanoseconds / answer.fuel, min(answer.nanoseconds, answer.fuel) / trips
        # A failure cannot be repeated, so it counts only if it takes longer than any run may.
        is_late = answer.nanoseconds > ANY_RUN_NANOSECONDS
        return answer.nanoseconds / max(answer.fuel, 1) if is_late else 0, answer.nanoseconds

    def offer(self, case):
        """Keeps a case if it is the slowest of its niche, by the fastest of three runs."""
        if any(operand.is_too_large() for operand in case.operands.values()) or case.model.ByteSize() > TEXT_BYTES:
            return
        self.tried += 1
        if self.tried % CASES_PER_PROCESS == 0:
            self.engine.close()
        try:
            model, inputs = case.looped()
        except (IndexError, ValueError):
            return
        best = getattr(self.elites.get(case.niche()), "ratio", 0)
        try:
            ratio, each = self.ratio(model, inputs, 1)
            if not ratio:
                return
            self.ran += 1
            trips = math.ceil(WORK_MIN / each)
            case.ratio = ratio
            for _ in range(3):
                if not case.ratio > best:
                    return
                case.ratio = min(case.ratio, self.ratio(model, inputs, trips)[0])
        except ChildProcessError as death:
            self.deaths.append(case)
            print(f"{death}: {case}", flush=True)
            return
        if case.ratio > best:
            self.elites[case.niche()] = case

    def by_operator(self):
        groups = {}
        for (operator, *_), case in self.elites.items():
            groups.setdefault(operator, []).append(case)
        return list(groups.values())


def slow_imports(program, palisade):
    """Prints the nanoseconds for a unit of fuel of each imported model, and returns how many are too slow."""
    process = engine.Engine(program, fuel=10 * FUEL)
    failed = 0
    for name, model, inputs in imported.cases(palisade):
        answers = [process.answer(model, inputs) for _ in range(10)]
        ratio = min(it.nanoseconds / it.fuel if it.state == "answered" else math.inf for it in answers)
        print(f"{ratio:9.1f}  {name} {answers[0].reason}", flush=True)
        failed += ratio > RATIO_MAX
    process.close()
    return failed


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--only", default="", metavar="REGEX", help="the operators to search")
    parser.add_argument("--corpus", type=pathlib.Path, help="a file of your own that keeps the cases")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--palisade", help="the command line, which imports the models")
    options = parser.parse_args()
    program = options.program or engine.build("--release")
    warnings.simplefilter("ignore")
    table = engine.table(program)
    draw = random.Random(options.seed)
    search = Search(program)
    operators = {row.name for row in table if re.search(options.only, row.name)}
    examples = list(seeds(table, operators))
    kept = pickle.loads(options.corpus.read_bytes()) if options.corpus and options.corpus.exists() else []
    for case in examples + [case for case in kept if case.node.op_type in operators]:
        search.offer(copy.copy(case))
    starts = {}
    for case in examples:
        starts.setdefault(case.node.op_type, []).append(case)
    mutator = Mutator(draw, table, examples)
    end = time.monotonic() + options.seconds
    while time.monotonic() < end:
        groups = search.by_operator()
        # Slow operators get more of the search, but one that is already too slow must not take all of it.
        weights = [1 + min(max(case.ratio for case in group), RATIO_MAX) for group in groups]
        for group in draw.choices(groups, weights, k=200):
            (parent,) = draw.choices(group, [case.ratio for case in group])
            start = draw.choice(starts[parent.node.op_type])
            search.offer(mutator.child(start if draw.random() < 0.15 else parent))
    search.engine.close()
    if options.corpus:
        others = [case for case in kept if case.node.op_type not in operators]
        options.corpus.write_bytes(pickle.dumps([*others, *search.elites.values(), *search.deaths]))
    worst = sorted((max(group, key=lambda case: case.ratio) for group in search.by_operator()), key=lambda it: -it.ratio)
    failed = sum(case.ratio > RATIO_MAX for case in worst) + len(search.deaths)
    for case in worst[: failed + 30]:
        print(f"{case.ratio:9.1f}  {case}")
    if missing := operators - {case.node.op_type for case in worst}:
        print("no example:", *sorted(missing))
    print(f"{search.ran} of {search.tried} graphs ran; median of the slowest of each operator:", end=" ")
    print(f"{worst[len(worst) // 2].ratio:.1f} ns for a unit of fuel")
    print(f"{len(worst) - failed} operators passed, {failed} failed")
    if options.palisade:
        failed += slow_imports(program, options.palisade)
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
