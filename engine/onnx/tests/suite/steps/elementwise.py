"""Steps that compute each element by itself."""

import numpy as np

from steps.step import repeated, step


PLAIN = (
    "Relu Sigmoid Tanh Abs Neg Erf Softplus Softsign Sin Cos Atan Sinh Exp "
    "Identity Floor Ceil Round Sign HardSwish Mish Gelu"
).split()
POSITIVE = ["Reciprocal", "Sqrt", "Log"]
# With an alpha that is not the default.
SHAPED = {"LeakyRelu": 2.0, "Elu": 2.0, "Celu": 2.0, "ThresholdedRelu": 2.0, "Selu": 1.5, "HardSigmoid": 0.3}


@step(5)
def unary(s):
    x = s.pick()
    operator = s.random.choice([*PLAIN, *POSITIVE, *SHAPED])
    if operator in POSITIVE:
        x = s.add("Add", [s.add("Abs", [x]), s.number(0.5)])
    shaped = operator in SHAPED and s.random.random() < 0.7
    s.add(operator, [x], **({"alpha": SHAPED[operator]} if shaped else {}))


@step(6)
def binary(s):
    x = s.pick()
    operator = s.random.choice(["Add", "Sub", "Mul", "Div", "Max", "Min", "PRelu"])
    y = s.noise(*repeated(s, s.shape(x)), above=1.0 if operator == "Div" else None)
    if operator not in ("Div", "PRelu"):
        y = s.pick() if s.random.random() < 0.5 else y
        x, y = (x, y) if s.random.random() < 0.6 else (y, x)
    s.add(operator, [x, y])


@step(1)
def power(s):
    x = s.pick()
    if s.random.random() < 0.5:
        s.add("Mul", [x, x])
    else:
        s.add("Pow", [x, s.number(s.random.choice([2, 3]))])


@step(1)
def several(s):
    x = s.pick()
    s.add(s.random.choice(["Sum", "Mean", "Max", "Min"]), [x, s.noise(*repeated(s, s.shape(x))), x])


@step(1)
def clip(s):
    x = s.pick()
    (low, high) = s.random.choice([(0, 6), (-1, 1), (None, 0.5), (0, None)])
    if s.opset < 11:
        s.add("Clip", [x], min=float(low or 0), max=float(high or 9))
    else:
        s.add("Clip", [x, "" if low is None else s.number(low), *([] if high is None else [s.number(high)])])


@step(1)
def where(s):
    x = s.pick()
    operator = s.random.choice(["Greater", "Less", "GreaterOrEqual", "LessOrEqual"])
    condition = s.add(operator, [x, s.noise(*repeated(s, s.shape(x)))])
    if s.random.random() < 0.3:
        condition = s.add("Not", [condition])
    both = [x, s.noise(*repeated(s, s.shape(x)))]
    s.random.shuffle(both)
    s.add("Where", [condition, *both])


@step(1)
def integers(s):
    """Out of the floating-point numbers and back, with a little work between."""
    x = s.add("Mul", [s.pick(lambda array: np.abs(array).max() < 14), s.number(9)])
    x = s.add("Cast", [x], to=s.random.choice([3, 5, 6, 7]))
    other = s.constant(s.numbers.integers(1, 9, repeated(s, s.shape(x))).astype(s.values[x].dtype))
    s.add(s.random.choice(["Add", "Sub", "Mul", "Div", "Mod", "Max", "Min"]), [x, other])
    s.add("Cast", [s.focus], to=1)
