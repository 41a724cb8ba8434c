"""Steps that select elements by indices."""

import numpy as np

from steps.step import some_axis, step


@step(3)
def gather(s):
    x = s.pick(lambda array: array.ndim)
    dims = s.shape(x)
    operator = s.random.choice(["Gather", "Gather", "GatherElements", "GatherND"])
    axis = some_axis(s, len(dims))
    if operator == "GatherND":
        indices = np.stack(
            [s.numbers.integers(0, dim, 3) for dim in dims[: s.random.randint(1, len(dims))]], 1
        )
        return s.add(operator, [x, s.constant(indices)])
    shape = s.random.choice([(), (2,), (2, 2)])
    if operator == "GatherElements":
        shape = [s.random.randint(1, 4) if at == axis % len(dims) else dim for at, dim in enumerate(dims)]
    s.add(operator, [x, s.constant(s.numbers.integers(-dims[axis], dims[axis], shape))], axis=axis)


@step(1)
def scatter(s):
    x = s.pick(lambda array: array.ndim)
    dims = s.shape(x)
    rows = s.random.randint(1, dims[0])
    indices = s.numbers.permutation(dims[0])[:rows]
    if s.random.random() < 0.5:
        return s.add("ScatterND", [x, s.constant(indices[:, None]), s.noise(rows, *dims[1:])])
    shape = [rows, *dims[1:]]
    indices = np.broadcast_to(indices.reshape(-1, *[1] * (len(dims) - 1)), shape)
    s.add("ScatterElements", [x, s.constant(indices.copy()), s.noise(*shape)], axis=0)


@step(1)
def top(s):
    x = s.pick(lambda array: array.ndim)
    axis = some_axis(s, len(s.shape(x)))
    k = s.random.randint(1, s.shape(x)[axis])
    s.add("TopK", [x, s.ints(k)], 2, axis=axis, largest=s.random.randint(0, 1))


@step(1)
def best(s):
    x = s.pick(lambda array: array.ndim)
    axis = some_axis(s, len(s.shape(x)))
    keep = s.random.randint(0, 1)
    s.add(s.random.choice(["ArgMax", "ArgMin"]), [x], axis=axis, keepdims=keep)
    if s.random.random() < 0.5:
        s.add("OneHot", [s.focus, s.ints(5), s.constant(np.array([0, 1], s.float))], axis=-1)
    else:
        s.add("Cast", [s.focus], to=1)
