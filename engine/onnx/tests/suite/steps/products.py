"""Steps that multiply matrices."""

from steps.step import repeated, step


@step(4)
def matmul(s):
    x = s.pick(lambda array: array.ndim)
    dims = s.shape(x)
    width = s.random.randint(1, 20)
    kind = s.random.random() if len(dims) > 1 else 0
    if kind < 0.5:
        s.add("MatMul", [x, s.noise(dims[-1], width, scale=0.3)])
    elif kind < 0.7:
        s.add("MatMul", [s.noise(width, dims[-2], scale=0.3), x])
    elif kind < 0.8:
        s.add("MatMul", [x, s.noise(*repeated(s, dims[:-2]), dims[-1], width, scale=0.3)])
    else:
        order = [*range(len(dims) - 2), len(dims) - 1, len(dims) - 2]
        turned = s.add("Transpose", [x], perm=order)
        s.add("MatMul", s.random.choice([[x, turned], [turned, x]]))


@step(2)
def gemm(s):
    x = s.pick(lambda array: array.ndim == 2)
    left = s.random.randint(0, 1)
    right = s.random.randint(0, 1)
    rows, inner = s.shape(x)[::-1] if left else s.shape(x)
    width = s.random.randint(1, 20)
    weight = s.noise(*((width, inner) if right else (inner, width)), scale=0.3)
    bias = s.noise(*s.random.choice([[width], [1, width], [rows, 1], [rows, width], [1]]))
    inputs = [x, weight, bias][: 3 if s.opset < 11 else s.random.choice([2, 3, 3])]
    s.add(
        "Gemm",
        inputs,
        transA=left,
        transB=right,
        alpha=s.random.choice([1.0, 0.5]),
        beta=s.random.choice([1.0, 2.0]),
    )


@step(1)
def einsum(s):
    x = s.pick(lambda array: array.ndim in (3, 4))
    if len(s.shape(x)) == 3:
        equation = s.random.choice(["bij,bkj->bik", "bij,bij->bi", "bij,bij->ij", "bij,bij"])
        return s.add("Einsum", [x, x], equation=equation)
    b, h, _, d = s.shape(x)
    s.add("Einsum", [x, s.noise(b, h, 3, d, scale=0.3)], equation="bhqd,bhkd->bhqk")


@step(2)
def recurrent(s):
    x = s.pick(lambda array: array.ndim == 3)
    operator, gates = s.random.choice([("LSTM", 4), ("GRU", 3), ("RNN", 1)])
    way = s.random.choice(["forward", "reverse", "bidirectional"])
    hidden = s.random.randint(1, 5)
    ways = 1 + (way == "bidirectional")
    (_, batch, width) = s.shape(x)
    inputs = [
        x,
        s.noise(ways, gates * hidden, width, scale=0.4),
        s.noise(ways, gates * hidden, hidden, scale=0.4),
    ]
    inputs.append(s.noise(ways, 2 * gates * hidden, scale=0.4) if s.random.random() < 0.8 else "")
    if s.random.random() < 0.5:
        inputs += ["", s.noise(ways, batch, hidden)] + [s.noise(ways, batch, hidden)] * (operator == "LSTM")
    attributes = {"linear_before_reset": 1} if operator == "GRU" and s.random.random() < 0.5 else {}
    s.add(operator, inputs, 3 if operator == "LSTM" else 2, hidden_size=hidden, direction=way, **attributes)
