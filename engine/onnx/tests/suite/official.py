#!/usr/bin/env python3
"""Run the operator tests that the `onnx` package carries on the engine.

    pip install -c .ci/requirements.txt onnx
    python3 engine/onnx/tests/suite/official.py [PROGRAM] [--only TEXT]

PROGRAM is the built example `run`; without it, cargo builds one. A test runs if the engine's table has
its operators and the engine has its types. Tests of operator sets that are newer than the engine run as
tests of its last one, where the operators are written alike there. Sequences are put together and taken apart
within the graph.

Fails if the tests that do not pass are not those listed in `exceptions.txt`.
"""

import collections
import dataclasses
import fnmatch
import pathlib
import sys
import warnings

import numpy as np
import onnx
from onnx import helper
from onnx.backend.test.loader import load_model_tests

import engine

EXCEPTIONS = pathlib.Path(__file__).with_name("exceptions.txt")
DOMAINS = {"": "ai.onnx"}


def domain_of(name):
    return DOMAINS.get(name, name)


class Scope:
    """What the engine has, by its own account."""

    def __init__(self, table):
        self.operators = {(row.domain, row.name) for row in table}
        self.types = set().union(*(row.types for row in table))
        self.opsets = {}
        for row in table:
            first, last = self.opsets.get(row.domain, row.opsets)
            self.opsets[row.domain] = min(first, row.opsets[0]), max(last, row.opsets[1])

    def admits(self, model):
        nodes = [node for graph in graphs_of(model) for node in graph.node]
        own = {(function.domain, function.name) for function in model.functions}
        used = {
            (domain_of(node.domain), node.op_type) for node in nodes if (node.domain, node.op_type) not in own
        }
        return used <= self.operators and types_of(model) <= self.types

    def translated(self, model):
        """The model under operator sets that the engine has; `None` if it means something else there."""
        imports = {domain_of(entry.domain): entry.version for entry in model.opset_import}
        lowered = {}
        for domain, version in imports.items():
            first, last = self.opsets.get(domain, (version, version))
            if version < first:
                return None
            lowered[domain] = min(version, last)
        if lowered == imports:
            return model
        nodes = [node for graph in graphs_of(model) for node in graph.node]
        if model.functions or not all(alike(node, imports, lowered) for node in nodes):
            return None
        older = onnx.ModelProto()
        older.CopyFrom(model)
        for entry in older.opset_import:
            entry.version = lowered[domain_of(entry.domain)]
        try:
            onnx.checker.check_model(older, full_check=True)
        except Exception:
            return None
        return older


def without_sequences(test):
    """The test with tensors in place of the sequences that its model takes or gives."""
    graph = test.model.graph
    if not any(is_sequence(port) for port in [*graph.input, *graph.output]):
        return test
    ((given, expected),) = test.data_sets
    nodes = list(graph.node)
    constants = list(graph.initializer)
    inputs = []
    outputs = []
    for port, value in zip(graph.input, given, strict=True):
        parts = parts_of(port, value)
        inputs += parts
        if is_sequence(port):
            names = [part.name for part, _ in parts]
            operator = "SequenceConstruct" if names else "SequenceEmpty"
            dtype = {} if names else {"dtype": element_type(port)}
            nodes.insert(0, helper.make_node(operator, names, [port.name], **dtype))
    for port, value in zip(graph.output, expected, strict=True):
        parts = parts_of(port, value)
        outputs += parts
        if is_sequence(port):
            length = helper.make_tensor_value_info(f"{port.name}.length", onnx.TensorProto.INT64, [])
            outputs.append((length, np.array(len(parts))))
            nodes.append(helper.make_node("SequenceLength", [port.name], [length.name]))
            for at, (part, _) in enumerate(parts):
                constants.append(onnx.numpy_helper.from_array(np.array(at), f"{part.name}.position"))
                nodes.append(helper.make_node("SequenceAt", [port.name, constants[-1].name], [part.name]))
    (inputs, given) = zip(*inputs, strict=True)
    (outputs, expected) = zip(*outputs, strict=True)
    model = onnx.ModelProto()
    model.CopyFrom(test.model)
    model.graph.CopyFrom(helper.make_graph(nodes, graph.name, inputs, outputs, constants))
    return dataclasses.replace(test, model=model, data_sets=[(given, expected)])


def is_sequence(port):
    return port.type.HasField("sequence_type")


def element_type(port):
    return port.type.sequence_type.elem_type.tensor_type.elem_type


def parts_of(port, value):
    """The ports and values of the tensors in a sequence; a tensor's own."""
    if not is_sequence(port):
        return [(port, value)]
    return [
        (helper.make_tensor_value_info(f"{port.name}.{at}", element_type(port), tensor.shape), tensor)
        for at, tensor in enumerate(value)
    ]


def draws_numbers(test):
    """Whether the expected outputs come from NumPy's random numbers."""
    operators = [node.op_type for graph in graphs_of(test.model) for node in graph.node]
    drops = test.name.startswith("test_training_dropout") and "zero_ratio" not in test.name
    return drops or any(operator.startswith("Random") for operator in operators)


def alike(node, opsets, others):
    """Whether a node is written in the same way in two operator sets."""
    domain = domain_of(node.domain)
    schema = onnx.defs.get_schema(node.op_type, opsets[domain], node.domain)
    try:
        other = onnx.defs.get_schema(node.op_type, others[domain], node.domain)
    except onnx.defs.SchemaError:
        return False
    known = all(attribute.name in other.attributes for attribute in node.attribute)
    return known and len(schema.inputs) == len(other.inputs) and len(schema.outputs) == len(other.outputs)


def graphs_of(model):
    """The model's graph, those within its nodes, and the bodies of its functions."""
    waiting = [model.graph, *model.functions]
    while waiting:
        graph = waiting.pop()
        yield graph
        for attribute in (attribute for node in graph.node for attribute in node.attribute):
            waiting += [attribute.g] if attribute.HasField("g") else attribute.graphs


def types_of(model):
    """The names of all element types in a model; `none` for maps and optional values."""
    codes = set()
    for graph in graphs_of(model):
        for value in [
            *getattr(graph, "initializer", []),
            *(a.t for n in graph.node for a in n.attribute if a.HasField("t")),
        ]:
            codes.add(value.data_type)
        codes |= {a.i for n in graph.node if n.op_type == "Cast" for a in n.attribute if a.name == "to"}
    tensors = [port.type.tensor_type for port in [*model.graph.input, *model.graph.output]]
    codes |= {tensor.elem_type for tensor in tensors}
    return {name_of(code) for code in codes}


def name_of(code):
    if code == onnx.TensorProto.UNDEFINED:
        return "none"
    if code == onnx.TensorProto.STRING:
        return "string"
    return np.dtype(helper.tensor_dtype_to_np_dtype(code)).name


def array_of(value):
    """An input or output of a test, some of which come as messages."""
    return onnx.numpy_helper.to_array(value) if isinstance(value, onnx.TensorProto) else value


def named(model, inputs):
    """The inputs of a test by the names that its model gives them."""
    initial = {constant.name for constant in model.graph.initializer}
    names = [port.name for port in model.graph.input if port.name not in initial]
    return {name: array_of(value) for name, value in zip(names, inputs, strict=True)}


def examples():
    """Name, model and named inputs of the operator tests that take tensors only, and of the cases in `vectors`."""
    for test in map(without_sequences, load_model_tests(kind="node")):
        if all(port.type.HasField("tensor_type") for port in test.model.graph.input):
            yield test.name, test.model, named(test.model, test.data_sets[0][0])
    for path in sorted((engine.ROOT / "engine/onnx/tests/vectors").iterdir()):
        yield path.stem, *engine.read_case(path)


def enlargeable(inputs):
    """The inputs whose axes can grow: all but lists of integers, which are mostly shapes and axes."""
    return {name: array for name, array in inputs.items() if array.ndim > (array.dtype == np.int64)}


def difference(found, expected, test):
    """Why an output is not the expected one, within the test's own tolerance; or nothing."""
    expected = np.asarray(expected)
    if expected.dtype.kind in "OSU":
        expected = expected.astype(object)
    if (found.dtype, found.shape) != (expected.dtype, expected.shape):
        return f"{found.dtype}{list(found.shape)} is not {expected.dtype}{list(expected.shape)}"
    try:
        if expected.dtype.kind in "OUSbiu":
            np.testing.assert_array_equal(found, expected)
        else:
            # Two units in the last place of a bfloat16, as the package's own runner has it.
            tolerance = max(test.rtol, 2**-6) if found.dtype.name == "bfloat16" else test.rtol
            wide = found.astype(np.float64), expected.astype(np.float64)
            np.testing.assert_allclose(*wide, rtol=tolerance, atol=test.atol)
    except AssertionError as error:
        return " ".join(str(error).split())[:300]
    return None


def outcome_of(process, test, model):
    """How the engine did on a test: `passed`, `wrong`, or its own state; and why."""
    for inputs, outputs in test.data_sets:
        answer = process.answer(model.SerializeToString(), named(model, inputs))
        if answer.state != "answered":
            return answer.state, answer.reason
        for port, expected in zip(model.graph.output, outputs, strict=True):
            why = difference(answer.outputs[port.name], array_of(expected), test)
            if why:
                return "wrong", f"{port.name}: {why}"
    return "passed", ""


def exceptions():
    """The patterns of names in the file of exceptions; each line goes on with a reason."""
    lines = [line for line in EXCEPTIONS.read_text().splitlines() if line and not line.startswith("#")]
    return [line.split(maxsplit=1)[0] for line in lines]


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--only", default="", metavar="TEXT", help="run the tests with TEXT in their names")
    options = parser.parse_args()
    program = options.program or engine.build()
    warnings.simplefilter("ignore")
    scope = Scope(engine.table(program))
    process = engine.Engine(program)
    outcomes = {}
    skipped = collections.Counter()
    older = []
    for test in map(without_sequences, load_model_tests(kind="node")):
        if options.only not in test.name:
            continue
        if not scope.admits(test.model):
            skipped["operators or types that the engine does not have"] += 1
        elif draws_numbers(test):
            skipped["the random numbers of another generator"] += 1
        elif (model := scope.translated(test.model)) is None:
            skipped["operator sets that the engine does not have"] += 1
        else:
            outcomes[test.name] = outcome_of(process, test, model)
            if all(entry.version <= 23 for entry in model.opset_import):
                older.append(outcomes[test.name][0] == "passed")
    process.close()
    print(f"operator sets up to 23: {sum(older)} of {len(older)} pass")
    return report(outcomes, skipped, exceptions())


def report(outcomes, skipped, listed):
    """Prints what did not go as expected, and returns the exit code."""
    for why, count in skipped.items():
        print(f"{count} tests need {why}")
    counts = collections.Counter(state for state, _ in outcomes.values())
    unexpected = 0
    for name, (state, why) in sorted(outcomes.items()):
        excepted = any(fnmatch.fnmatchcase(name, pattern) for pattern in listed)
        if state == "passed" and excepted:
            print(f"{name}: passes, but is listed in {EXCEPTIONS.name}")
        elif state != "passed" and not excepted:
            print(f"{name}: {state}: {why}")
        else:
            continue
        unexpected += 1
    print(", ".join(f"{count} {state}" for state, count in counts.most_common()))
    print(f"{counts['passed']} passed, {unexpected} failed")
    return int(unexpected > 0)


if __name__ == "__main__":
    sys.exit(main())
