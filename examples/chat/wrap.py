#!/usr/bin/env python3
"""Wraps a decoder from onnxruntime-genai's model builder in a `Loop`, so that one run generates a whole answer.

    wrap.py DECODER.onnx OUTPUT.onnx [--stop TOKEN]

The inputs are `prompt`, the token ids with the shape [1, length], and `limit`, the most tokens to generate,
with the shape [1]. The output `tokens` has the most likely token of each step, up to and including TOKEN.
"""

import argparse

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper
from onnx.helper import make_node, make_tensor_value_info


def ids(name, shape):
    return make_tensor_value_info(name, TensorProto.INT64, shape)


def flag(name):
    return make_tensor_value_info(name, TensorProto.BOOL, [])


def empty_cache(port, head_size):
    tensor = port.type.tensor_type
    shape = (1, tensor.shape.dim[1].dim_value, 0, head_size)
    return np.zeros(shape, helper.tensor_dtype_to_np_dtype(tensor.elem_type))


def positions():
    """Nodes that number the new tokens, which are the last ones of the mask."""
    return [
        make_node("CumSum", ["attention_mask", "last"], ["all_positions"], exclusive=1),
        make_node("Shape", ["input_ids"], ["added"], start=1),
        make_node("Neg", ["added"], ["first_new"]),
        make_node("Shape", ["attention_mask"], ["total"], start=1),
        make_node("Slice", ["all_positions", "first_new", "total", "token_axis"], ["position_ids"]),
    ]


def step(decoder, caches):
    """The body of the loop: the decoder, and the choice of the next token. It captures the weights."""
    nodes = [
        *(positions() if any(port.name == "position_ids" for port in decoder.input) else []),
        *decoder.node,
        make_node("Gather", ["logits", "last"], ["scores"], axis=1),
        make_node("ArgMax", ["scores"], ["next_ids"], axis=-1, keepdims=1),
        make_node("Concat", ["attention_mask", "one"], ["next_mask"], axis=1),
        make_node("Squeeze", ["next_ids"], ["token"]),
        make_node("Equal", ["token", "stop"], ["stopped"]),
        make_node("Not", ["stopped"], ["going_on"]),
    ]
    types = {port.name: port.type.tensor_type.elem_type for port in caches}
    past = [make_tensor_value_info(name, kind, None) for name, kind in types.items()]
    present = [make_tensor_value_info(name.replace("past_key_values", "present"), kind, None) for name, kind in types.items()]
    inputs = [ids("step", []), flag("going"), ids("input_ids", [1, None]), ids("attention_mask", [1, None]), *past]
    outputs = [flag("going_on"), ids("next_ids", [1, 1]), ids("next_mask", [1, None]), *present, ids("token", [])]
    return helper.make_graph(nodes, "step", inputs, outputs)


def wrap(model, head_size, stop):
    decoder = model.graph
    caches = [port for port in decoder.input if port.name.startswith("past_key_values")]
    known = {"input_ids", "attention_mask", "position_ids", *(port.name for port in caches)}
    if unknown := [port.name for port in decoder.input if port.name not in known]:
        raise SystemExit(f"the loop cannot supply these inputs of the decoder: {', '.join(unknown)}")
    constants = {"last": -1, "token_axis": [1], "one": [[1]], "stop": stop, "yes": True}
    constants["empty"] = empty_cache(caches[0], head_size)
    states = ["prompt", "mask", *["empty"] * len(caches)]
    finals = [f"final_{at}" for at in range(len(states))]
    nodes = [
        make_node("Shape", ["prompt"], ["prompt_shape"]),
        make_node("Expand", ["one", "prompt_shape"], ["mask"]),
        make_node("Squeeze", ["limit"], ["steps"]),
        make_node("Loop", ["steps", "yes", *states], [*finals, "tokens"], body=step(decoder, caches)),
    ]
    weights = [*decoder.initializer, *(numpy_helper.from_array(np.asarray(value), name) for name, value in constants.items())]
    graph = helper.make_graph(nodes, "generate", [ids("prompt", [1, "length"]), ids("limit", [1])], [ids("tokens", ["count"])], weights)
    return helper.make_model(graph, opset_imports=model.opset_import, ir_version=model.ir_version)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("decoder")
    parser.add_argument("output")
    parser.add_argument("--head-size", type=int, default=64, help="`head_size` in genai_config.json; SmolLM2 has 64")
    parser.add_argument("--stop", type=int, default=2, metavar="TOKEN", help="`eos_token_id`; SmolLM2 has 2")
    given = parser.parse_args()
    onnx.save(wrap(onnx.load(given.decoder), given.head_size, given.stop), given.output)


if __name__ == "__main__":
    main()
