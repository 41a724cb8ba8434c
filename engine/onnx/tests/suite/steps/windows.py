"""Steps of convolutional networks."""

import numpy as np

from steps.step import step


def window(s, dims, least=0):
    """Attributes of a window that fits into `dims`."""
    kernel = [s.random.randint(1, min(3, dim)) for dim in dims]
    attributes = {"kernel_shape": kernel, "strides": [s.random.randint(1, 2) for _ in dims]}
    way = s.random.random()
    if way < 0.3:
        return attributes | {"auto_pad": s.random.choice(["SAME_UPPER", "SAME_LOWER", "VALID"])}
    return attributes | {"pads": [s.random.randint(0, max(least, size - 1)) for size in kernel * 2]}


def groups(s, channels):
    return s.random.choice([1, channels, *(count for count in range(2, channels) if channels % count == 0)])


@step(5)
def conv(s):
    x = s.pick(lambda array: 3 <= array.ndim <= 5)
    _, channels, *dims = s.shape(x)
    attributes = window(s, dims, least=1) | {"group": groups(s, channels)}
    if "auto_pad" not in attributes:
        attributes["dilations"] = [s.random.choice([1, 1, 2]) for _ in dims]
    out = attributes["group"] * s.random.randint(1, 5)
    weight = s.noise(out, channels // attributes["group"], *attributes["kernel_shape"], scale=0.3)
    s.add("Conv", [x, weight, *([s.noise(out)] if s.random.random() < 0.7 else [])], **attributes)
    if s.random.random() < 0.3:
        s.add("BatchNormalization", [s.focus, *(s.noise(out) for _ in range(3)), s.noise(out, above=0.5)])
    if s.random.random() < 0.3:
        s.add(s.random.choice(["Add", "Mul", "Sub"]), [s.focus, s.noise(out, *[1] * len(dims))])


@step(2)
def conv_transpose(s):
    x = s.pick(lambda array: 3 <= array.ndim <= 4)
    _, channels, *dims = s.shape(x)
    kernel = [s.random.randint(1, 3) for _ in dims]
    strides = [s.random.randint(1, 3) for _ in dims]
    attributes = {
        "strides": strides,
        "group": groups(s, channels),
        "dilations": [s.random.choice([1, 2]) for _ in dims],
    }
    if s.random.random() < 0.6:
        attributes["pads"] = [s.random.randint(0, size - 1) for size in kernel * 2]
    if s.random.random() < 0.3:
        attributes["output_padding"] = [s.random.randint(0, stride - 1) for stride in strides]
    s.add("ConvTranspose", [x, s.noise(channels, s.random.randint(1, 3), *kernel, scale=0.3)], **attributes)


@step(4)
def pool(s):
    x = s.pick(lambda array: 3 <= array.ndim <= 5)
    operator = s.random.choice(
        "MaxPool MaxPool AveragePool AveragePool LpPool GlobalAveragePool GlobalMaxPool".split()
    )
    if operator.startswith("Global"):
        return s.add(operator, [x])
    attributes = window(s, s.shape(x)[2:])
    if operator == "AveragePool":
        attributes["count_include_pad"] = s.random.randint(0, 1)
    if operator != "LpPool" and s.opset >= 10 and "pads" in attributes:
        attributes["ceil_mode"] = s.random.choice([0, 0, 1])
    s.add(operator, [x], **attributes)


@step(2)
def resize(s):
    x = s.pick(lambda array: array.ndim == 4)
    mode = s.random.choice(["nearest", "linear", "cubic"])
    way = s.random.choice(["half_pixel", "asymmetric", "align_corners", "pytorch_half_pixel"])
    attributes = {"mode": mode, "coordinate_transformation_mode": way}
    if mode == "nearest":
        attributes["nearest_mode"] = s.random.choice(
            ["floor", "round_prefer_floor", "ceil", "round_prefer_ceil"]
        )
    if s.random.random() < 0.5:
        scales = [1, 1, s.random.choice([1, 2, 3]), s.random.choice([1, 2, 0.5])]
        return s.add("Resize", [x, "", s.constant(np.array(scales, np.float32))], **attributes)
    sizes = [*s.shape(x)[:2], s.random.randint(1, 9), s.random.randint(1, 9)]
    s.add("Resize", [x, "", "", s.ints(*sizes)], **attributes)


@step(1)
def blocks(s):
    x = s.pick(lambda array: array.ndim == 4)
    if s.shape(x)[1] % 4 == 0:
        s.add(
            "DepthToSpace",
            [x],
            blocksize=2,
            **({"mode": s.random.choice(["DCR", "CRD"])} if s.opset > 10 else {}),
        )
    else:
        s.add("SpaceToDepth", [x], blocksize=2)


@step(1)
def triangle(s):
    x = s.pick(lambda array: array.ndim >= 2)
    s.add("Trilu", [x, s.constant(np.int64(s.random.randint(-2, 2)))], upper=s.random.randint(0, 1))
