"""Steps that reduce or normalise along axes."""

import numpy as np

from sketch import Unfit
from steps.step import some_axes, some_axis, step


@step(4)
def reduce(s):
    x = s.pick(lambda array: array.ndim)
    operator = s.random.choice("Sum Mean Max Min L1 L2 SumSquare LogSumExp Prod".split())
    s.over_axes("Reduce" + operator, x, some_axes(s, len(s.shape(x))), keepdims=s.random.randint(0, 1))


@step(2)
def softmax(s):
    x = s.pick(lambda array: array.ndim)
    s.add(s.random.choice(["Softmax", "Softmax", "LogSoftmax"]), [x], axis=some_axis(s, len(s.shape(x))))


@step(2)
def normalize(s):
    x = s.pick(lambda array: array.ndim)
    dims = s.shape(x)
    axis = some_axis(s, len(s.shape(x)))
    rest = dims[axis:]
    kind = s.random.choice(["layer", "instance", "batch", "local", "lp"])
    if kind == "layer":
        s.add("LayerNormalization", [x, s.noise(*rest), s.noise(*rest)][: s.random.choice([2, 3])], axis=axis)
    elif kind == "lp":
        s.add("LpNormalization", [x], axis=axis, p=s.random.choice([1, 2]))
    elif len(dims) < 3:
        raise Unfit
    elif kind == "instance":
        s.add("InstanceNormalization", [x, s.noise(dims[1]), s.noise(dims[1])])
    elif kind == "batch":
        s.add("BatchNormalization", [x, *(s.noise(dims[1]) for _ in range(3)), s.noise(dims[1], above=0.5)])
    else:
        s.add("LRN", [x], size=s.random.choice([1, 3, 5]), alpha=0.01, beta=0.75)


@step(1)
def running_sum(s):
    x = s.pick(lambda array: array.ndim)
    axis = s.constant(np.int64(some_axis(s, len(s.shape(x)))))
    s.add("CumSum", [x, axis], exclusive=s.random.randint(0, 1), reverse=s.random.randint(0, 1))
