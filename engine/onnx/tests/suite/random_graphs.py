#!/usr/bin/env python3
"""Compare the engine with onnxruntime on random graphs.

    pip install -c .ci/requirements.txt onnx onnxruntime
    python3 engine/onnx/tests/suite/random_graphs.py [PROGRAM] [--graphs 3000] [--first 0] [--jobs 2] [--keep FOLDER]

PROGRAM is the built example `run`; without it, cargo builds one. A seed always gives the same graph, of 1
to 12 nodes (`steps.py`). The engine runs it three times: with every value as an output, with the last ones
only, and as a function or within an `If`. All must give the same bits, so it cannot matter what is merged,
overwritten or captured. Every node is then compared with what onnxruntime gives for it alone, on the very
inputs that it had. Where they differ, the reference implementation of the standard judges.

A node or graph that is wrong is written to FOLDER; put it into `engine/onnx/tests/vectors` with its mending.
"""

import collections
import concurrent.futures
import functools
import os
import pathlib
import sys

import numpy as np
import onnx
from onnx import helper

import engine
import oracle
import steps
from sketch import Sketch, Unfit

CHUNK = 50
# Differences in which the engine has the standard's value.
EXPLAINED = {"onnxruntime alone", "both round halves at each step", "ill-conditioned"}


def grown(seed, judge, operators):
    """The random graph of a seed."""
    sketch = Sketch(seed, judge, operators)
    for _ in range(sketch.random.choice([1, 1, 2])):
        dims = [sketch.random.randint(1, 8) for _ in range(sketch.random.choice([1, 2, 2, 3, 3, 4, 4, 4]))]
        dims = [min(dims[0], 2), *dims[1:]] if len(dims) == 4 else dims
        sketch.input(sketch.numbers.standard_normal(dims).astype(sketch.float))
    size = sketch.random.randint(1, 12)
    for _ in range(60):
        if len(sketch.nodes) >= size:
            break
        sketch.focus = None
        try:
            sketch.random.choices(steps.STEPS, steps.WEIGHTS)[0](sketch)
        except Unfit:
            pass
    return sketch


def whole(sketch, names):
    """The graph as it is, with these outputs."""
    outputs = {name: sketch.values[name] for name in names}
    return engine.model_of(sketch.nodes, sketch.opset, sketch.inputs, outputs, sketch.constants)


def as_function(sketch, names):
    """The graph as a function that one node calls."""
    opsets = [helper.make_opsetid("", sketch.opset)]
    given = [*sketch.inputs, *sketch.constants]
    call = helper.make_node("Whole", given, names, domain="own")
    outputs = {name: sketch.values[name] for name in names}
    model = engine.model_of([call], sketch.opset, sketch.inputs, outputs, sketch.constants)
    model.functions.append(helper.make_function("own", "Whole", given, names, sketch.nodes, opsets))
    model.opset_import.append(helper.make_opsetid("own", 1))
    return model


def within_if(sketch, names):
    """The graph as the branch of an `If` that is taken; it captures its inputs and constants."""
    ports = [onnx.ValueInfoProto(name=name) for name in names]
    branch = helper.make_graph(sketch.nodes, "branch", [], ports)
    outputs = {f"{name}_if": sketch.values[name] for name in names}
    node = helper.make_node("If", ["taken"], list(outputs), then_branch=branch, else_branch=branch)
    constants = sketch.constants | {"taken": np.array(True)}
    return engine.model_of([node], sketch.opset, sketch.inputs, outputs, constants)


def alike(left, right):
    """Whether two outputs have the same bits."""
    return (left.dtype, left.shape, left.tobytes()) == (right.dtype, right.shape, right.tobytes())


class Checker:
    """An engine and its judges, in a process of their own."""

    def __init__(self, program, keep):
        self.engine = engine.Engine(program)
        self.judge = oracle.Onnxruntime()
        self.keep = keep
        self.operators = {row.name for row in engine.table(program)}
        self.forms = [as_function, *([within_if] if "If" in self.operators else [])]

    def check(self, seed):
        """What is to be said of a seed's graph: pairs of a class and a text."""
        sketch = grown(seed, self.judge, self.operators)
        if not sketch.nodes:
            return []
        names = [name for node in sketch.nodes for name in node.output]
        every = self.engine.answer(whole(sketch, names).SerializeToString(), sketch.inputs)
        if every.state != "answered":
            self.save(f"{seed}", whole(sketch, names), sketch.inputs, sketch.values)
            return [(every.state, every.reason)]
        found = []
        last = sketch.outputs()
        for form in (whole, sketch.random.choice(self.forms)):
            model = form(sketch, last)
            answer = self.engine.answer(model.SerializeToString(), sketch.inputs)
            same = answer.state == "answered" and all(
                alike(output, every.outputs[name])
                for name, output in zip(last, answer.outputs.values(), strict=True)
            )
            if not same:
                self.save(f"{seed}-{form.__name__}", model, sketch.inputs, every.outputs)
                found.append(("other bits", f"{form.__name__}: {answer.state} {answer.reason}"))
        values = sketch.inputs | sketch.constants | every.outputs
        for node in sketch.nodes:
            if not all(oracle.close(values[name], sketch.values[name]) for name in node.output):
                found += self.compare(seed, node, sketch.opset, values)
        return found

    def compare(self, seed, node, opset, values):
        """Judges one node on the inputs that it had."""
        arrays = [values[name] if name else None for name in node.input]

        def agrees(outputs):
            return all(oracle.close(values[name], output) for name, output in zip(node.output, outputs))

        if agrees(self.judge.run(node, opset, arrays)):
            return []
        try:
            expected = oracle.reference(node, opset, arrays)
        except Exception as failed:
            expected = None
            why = f"the reference implementation fails: {failed}"[:200]
        else:
            if agrees(expected):
                return [("onnxruntime alone", node.op_type)]
            found = [values[name] for name in node.output if name]
            if oracle.rounded_once(node, opset, arrays, found):
                return [("both round halves at each step", node.op_type)]
            if oracle.as_exact(node, opset, arrays, found, expected):
                return [("ill-conditioned", node.op_type)]
            why = "the reference implementation gives another value"
        inputs = {name: array for name, array in zip(node.input, arrays) if name}
        expected = expected or self.judge.run(node, opset, arrays)
        outputs = dict(zip(node.output, expected))
        self.save(f"{seed}-{node.op_type}", engine.model_of([node], opset, inputs, outputs), inputs, outputs)
        settings = {attribute.name: helper.get_attribute_value(attribute) for attribute in node.attribute}
        shapes = [f"{array.dtype}{list(array.shape)}" for array in inputs.values()]
        return [("wrong", f"{node.op_type} of set {opset} {settings} on {', '.join(shapes)}: {why}")]

    def save(self, name, model, inputs, outputs):
        """Writes a case with those of its outputs that are known."""
        if self.keep:
            expected = {port.name: outputs[port.name] for port in model.graph.output if port.name in outputs}
            engine.write_case(pathlib.Path(self.keep, f"{name}.case"), model, inputs, expected)


@functools.cache
def checker(program, keep):
    return Checker(program, keep)


def check(program, keep, seeds):
    return [(seed, checker(program, keep).check(seed)) for seed in seeds]


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--graphs", type=int, default=3000)
    parser.add_argument("--first", type=int, default=0, metavar="SEED")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument("--keep", metavar="FOLDER", help="write what is wrong there")
    options = parser.parse_args()
    program = options.program or engine.build("--release")
    if options.keep:
        pathlib.Path(options.keep).mkdir(parents=True, exist_ok=True)
    last = options.first + options.graphs
    chunks = [range(first, min(first + CHUNK, last)) for first in range(options.first, last, CHUNK)]
    explained = collections.Counter()
    failed = 0
    with concurrent.futures.ProcessPoolExecutor(options.jobs) as pool:
        for rows in pool.map(functools.partial(check, program, options.keep), chunks):
            for seed, found in rows:
                explained.update(row for row in found if row[0] in EXPLAINED)
                wrong = [(kind, text) for kind, text in found if kind not in EXPLAINED]
                failed += bool(wrong)
                for kind, text in wrong:
                    print(f"seed {seed}: {kind}: {text}", flush=True)
    if explained:
        counts = ", ".join(f"{operator} {count} ({kind})" for (kind, operator), count in explained.most_common())
        print(f"the others differ: {counts}")
    print(f"{options.graphs - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
