#!/usr/bin/env python3
"""Compare the engine's table of operators with the schemas of the standard and of onnxruntime.

    pip install -c .ci/requirements.txt onnx onnxruntime
    python3 engine/onnx/tests/suite/schemas.py [PROGRAM]

PROGRAM is the built example `run`; without it, cargo builds one. Every row must have the numbers of inputs
and outputs, the attributes with their kinds, and the types of the first input that `onnx.defs` has in each
operator set of the row. A row that only onnxruntime defines must have all its attributes.
Prints every difference, and fails if there is one. No differences are:

- an older operator set that takes or gives what a newer one does, such as an input that became optional;
- a type that the engine does not have at all, or that newer operator sets have dropped again;
- bfloat16 where float16 is taken; before operator set 13, the engine refuses it all the same.
"""

import collections
import functools
import sys

import onnx
from onnxruntime.capi.onnxruntime_pybind11_state import get_all_operator_schema

import engine

DOMAINS = {"ai.onnx": ("", range(7, 30)), "ai.onnx.ml": ("ai.onnx.ml", range(1, 6))}
DOMAINS["com.microsoft"] = ("com.microsoft", range(1, 2))
RUNTIME_SCHEMAS = {(each.domain, each.name): each for each in get_all_operator_schema() if each.since_version == 1}
NAMES = {"float": "float32", "double": "float64"}
# What onnxruntime has in the default domain in every operator set, so that its optimiser can write it.
EXTENSIONS = {"LayerNormalization", "SimplifiedLayerNormalization"}
# Attributes that the engine leaves out, and therefore refuses.
OMITTED = {("Constant", "sparse_value")}
# Types that the standard lists, and that cannot be computed with.
OMITTED_TYPES = {"Col2Im": {"bool", "string"}}


def schema_of(row, opset):
    """The standard's definition of a row in an operator set; `None` if it has none."""
    try:
        return onnx.defs.get_schema(row.name, opset, DOMAINS[row.domain][0])
    except onnx.defs.SchemaError:
        return None


def runtime_schema_of(row):
    """onnxruntime's definition of a row that the standard lacks."""
    return RUNTIME_SCHEMAS[DOMAINS[row.domain][0], row.name]


def default_of(attribute):
    """The default that either kind of schema declares, as an `AttributeProto`; without one, its type is 0."""
    return onnx.AttributeProto.FromString(attribute._default_value)


def number(count):
    return None if count == 2**31 - 1 else count


def ports_of(schema):
    """The fewest and most inputs, and the most outputs."""
    return schema.min_input, number(schema.max_input), number(schema.max_output)


def types_of(schema):
    """The types that a schema's first input can have, and `sequence` if any of its inputs can be one."""
    names = {name.removeprefix("tensor(").removesuffix(")") for name in schema.inputs[0].types}
    if any(name.startswith("seq(") for port in schema.inputs for name in port.types):
        names.add("sequence")
    return {NAMES.get(name, name) for name in names}


@functools.cache
def versions(name, domain):
    """All definitions of an operator, the newest last."""
    schemas = onnx.defs.get_all_schemas_with_history()
    own = [schema for schema in schemas if (schema.name, schema.domain) == (name, domain)]
    return sorted(own, key=lambda schema: schema.since_version)


def attribute_differences(row, opset, schema):
    own = {name: kind for name, kind, first, last in row.attributes if first <= opset <= (last or opset)}
    kinds = {name: attribute.type.name.title() for name, attribute in schema.attributes.items()}
    for name in sorted(own.keys() | kinds.keys()):
        if own.get(name) != kinds.get(name) and (row.name, name) not in OMITTED:
            yield f"attribute {name} is {kinds.get(name)}, not {own.get(name)}"


def differences(row, opset, known):
    """What a row says otherwise than the standard does; `known` are the types that the engine has."""
    schema = schema_of(row, opset)
    if schema is None:
        if row.domain == "com.microsoft" or row.name in EXTENSIONS:
            yield from attribute_differences(row, opset, runtime_schema_of(row))
        else:
            yield "does not exist"
        return
    newer = [
        other for other in versions(row.name, schema.domain) if other.since_version >= schema.since_version
    ]
    if (*row.inputs, row.outputs) not in map(ports_of, newer):
        yield f"has {ports_of(schema)} inputs and outputs, not {(*row.inputs, row.outputs)}"
    yield from attribute_differences(row, opset, schema)
    if schema.inputs:
        types = [types_of(other) for other in newer]
        if missing := types[0] & types[-1] & known - row.types - OMITTED_TYPES.get(row.name, set()):
            yield f"takes {', '.join(sorted(missing))}"
        ever = set().union(*types)
        if unknown := row.types - ever - ({"bfloat16"} if "float16" in ever else set()):
            yield f"never takes {', '.join(sorted(unknown))}"


def main():
    program = engine.arguments(__doc__).parse_args().program or engine.build()
    table = engine.table(program)
    known = set().union(*(row.types for row in table))
    found = collections.defaultdict(list)
    covered = collections.Counter()
    for row in table:
        for opset in range(row.opsets[0], row.opsets[1] + 1):
            covered[row.domain, row.name, opset] += 1
            for difference in differences(row, opset, known):
                found[row.name, difference].append(opset)
    for row in {(row.domain, row.name): row for row in table}.values():
        for opset in DOMAINS[row.domain][1]:
            count = covered[row.domain, row.name, opset]
            if count > 1:
                found[row.name, f"has {count} rows"].append(opset)
            schema = schema_of(row, opset)
            if not count and schema and not schema.deprecated:
                found[row.name, "exists, but has no row"].append(opset)
    for (name, difference), opsets in sorted(found.items()):
        print(f"{name} {opsets[0]}-{opsets[-1]}: {difference}")
    print(f"{len(table) - len({name for name, _ in found})} passed, {len(found)} failed")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
