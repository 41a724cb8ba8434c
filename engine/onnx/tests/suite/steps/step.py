"""The list of steps, and what they choose alike."""

from sketch import Unfit

STEPS = []
WEIGHTS = []


def step(weight):
    """Lists a function as a step that is taken `weight` times as often as others."""

    def listed(function):
        STEPS.append(function)
        WEIGHTS.append(weight)
        return function

    return listed


def some_axis(s, rank):
    if not rank:
        raise Unfit
    axis = s.random.randrange(rank)
    return axis - rank if s.random.random() < 0.3 else axis


def some_axes(s, rank):
    axes = s.random.sample(range(rank), s.random.randint(1, rank)) if rank else []
    return [axis - rank if s.random.random() < 0.2 else axis for axis in axes]


def repeated(s, dims):
    """Dimensions that broadcast to `dims`."""
    return [s.random.choice([1, dim]) for dim in dims][s.random.randint(0, len(dims)) :]
