"""Steps that move elements or change their shape."""

import numpy as np

from steps.step import some_axis, step


@step(4)
def transpose(s):
    x = s.pick()
    order = list(range(len(s.shape(x))))
    s.random.shuffle(order)
    s.add("Transpose", [x], perm=order)


@step(4)
def reshape(s):
    x = s.pick()
    left = s.values[x].size
    dims = []
    while left > 1 and len(dims) < 4:
        dims.append(s.random.choice([dim for dim in range(1, left + 1) if left % dim == 0]))
        left //= dims[-1]
    dims = [*dims, left] if left > 1 or not dims else dims
    if s.random.random() < 0.5:
        dims[s.random.randrange(len(dims))] = -1
    elif dims[0] == (s.shape(x) or [0])[0]:
        dims[0] = 0
    s.add("Reshape", [x, s.ints(*dims)])


@step(2)
def reshape_by_shape(s):
    """As exporters write it: the new shape is computed from the old one."""
    x = s.pick(lambda array: array.ndim >= 2)
    shape = s.add("Shape", [x])
    first = s.add("Gather", [shape, s.constant(np.int64(0))])
    first = s.over_axes("Unsqueeze", first, [0])
    s.add("Reshape", [x, s.add("Concat", [first, s.ints(-1)], axis=0)])


@step(1)
def flatten(s):
    x = s.pick()
    s.add("Flatten", [x], axis=s.random.randint(0, len(s.shape(x))))


@step(2)
def unsqueeze(s):
    x = s.pick(lambda array: array.ndim < 5)
    s.over_axes("Unsqueeze", x, [s.random.randint(0, len(s.shape(x)))])


@step(2)
def squeeze(s):
    x = s.pick(lambda array: 1 in array.shape)
    s.over_axes("Squeeze", x, [s.random.choice([axis for axis, dim in enumerate(s.shape(x)) if dim == 1])])


@step(5)
def slices(s):
    x = s.pick(lambda array: array.ndim)
    dims = s.shape(x)
    rows = []
    for axis in s.random.sample(range(len(dims)), s.random.randint(1, min(2, len(dims)))):
        first, last = sorted(s.random.choices(range(dims[axis] + 1), k=2))
        first, last = (first, last) if first < last else (0, dims[axis])
        by = s.random.choice([1, 1, 1, 2, 3, -1, -2])
        if by < 0:
            first, last = last - 1, first - 1 if first else -(2**31)
        elif s.random.random() < 0.3:
            last = s.random.choice([2**63 - 1, last - dims[axis] or 2**31])
        rows.append((first, last, axis - (len(dims) if s.random.random() < 0.3 else 0), by))
    s.add("Slice", [x, *(s.ints(*column) for column in zip(*rows))])


@step(4)
def concat(s):
    x = s.pick(lambda array: array.ndim)
    axis = some_axis(s, len(s.shape(x)))
    dims = s.shape(x)

    def joins(array):
        rest = [dim for at, dim in enumerate(array.shape) if at != axis % len(dims)]
        return array.ndim == len(dims) and rest == [
            dim for at, dim in enumerate(dims) if at != axis % len(dims)
        ]

    s.focus = None
    parts = [x, s.pick(joins)]
    if s.random.random() < 0.4:
        dims[axis] = s.random.randint(1, 3)
        parts.append(s.noise(*dims))
    s.random.shuffle(parts)
    s.add("Concat", parts, axis=axis)


@step(3)
def split(s):
    x = s.pick(lambda array: max(array.shape, default=0) > 1)
    dims = s.shape(x)
    axis = s.random.choice([axis for axis, dim in enumerate(dims) if dim > 1])
    first = s.random.randint(1, dims[axis] - 1)
    parts = [first, dims[axis] - first]
    if s.opset >= 13:
        s.add("Split", [x, s.ints(*parts)], 2, axis=axis)
    else:
        s.add("Split", [x], 2, axis=axis, split=parts)
    if s.random.random() < 0.6:
        s.add("Concat", [s.focus + "_1", s.focus], axis=axis)


@step(3)
def pad(s):
    x = s.pick()
    mode = s.random.choice(["constant", "constant", "reflect", "edge"])
    most = [min(2, dim - 1) if mode == "reflect" else 2 for dim in s.shape(x)] * 2
    pads = [s.random.randint(0, width) if s.random.random() < 0.6 else 0 for width in most]
    if s.opset < 11:
        s.add("Pad", [x], mode=mode, pads=pads)
    else:
        s.add("Pad", [x, s.ints(*pads), *([s.number(1.5)] if s.random.random() < 0.3 else [])], mode=mode)


@step(2)
def repeat(s):
    x = s.pick(lambda array: array.ndim < 5)
    if s.random.random() < 0.3:
        s.add("Tile", [x, s.ints(*(s.random.randint(1, 2) for _ in s.shape(x)))])
    else:
        dims = [dim if dim > 1 else s.random.randint(1, 3) for dim in s.shape(x)]
        s.add("Expand", [x, s.ints(*([2] if s.random.random() < 0.3 else []), *dims)])
