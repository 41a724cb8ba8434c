"""Work, prices and rent, as docs/reference/transactions.md specifies them. Amounts are in upal."""

from __future__ import annotations

from palisade.protocol.transactions import JobSpec

FUEL_STEP = 100_000
DAY_MS = 86_400_000
_SEAT_WORK_MIN = 5_000_000
_LEASE_BYTES_MIN = 16 << 20


def work(params: dict[str, int], fuel: int, input_bytes: int) -> int:
    """Returns the capacity, in fuel, that a job takes on each validator that runs it."""
    return max(fuel + _fetch_work(params, input_bytes), _SEAT_WORK_MIN)


def short_fuel_max(params: dict[str, int], input_bytes: int) -> int | None:
    """Returns the largest fuel limit of a short job; `None` if its input alone makes it long."""
    fuel = min(params["short_work_max"] - _fetch_work(params, input_bytes), params["job_fuel_max"])
    return round_down(fuel, FUEL_STEP) if fuel >= FUEL_STEP else None


def price_min(params: dict[str, int], spec: JobSpec, seats: int) -> int:
    """Returns the least `max_price` for a first call of this many seats."""
    load = 50_000_000 + 8 * spec.model.file_bytes + 12 * min(spec.model.file_bytes, 256 << 20)
    fuel = work(params, spec.fuel_limit, spec.input.file_bytes) + load
    moved = spec.input.file_bytes + spec.output_bytes
    paid = seats * (
        params["seat_base"]
        + _divide_up(fuel * params["fuel_price_per_million"], 1_000_000)
        + _divide_up(moved * params["byte_price_per_mib"], 1 << 20)
    )
    return paid + paid * 2 // 100 + spec.priority_fee


def leased_bytes(model_bytes: int) -> int:
    """Returns the length with which a model counts in the registry."""
    return max(model_bytes, _LEASE_BYTES_MIN)


def rent(params: dict[str, int], other_bytes: int, model_bytes: int, span_ms: int) -> int | None:
    """Returns the rent of a model beside leases of `other_bytes`; `None` if it does not fit."""
    total, size = params["registry_bytes_max"], leased_bytes(model_bytes)
    free = total - other_bytes
    if free <= size:
        return None
    weighted = _divide_up(_divide_up(size * total, free) * total, free - size)
    return _divide_up(weighted * span_ms * params["rent_per_gib_day"], DAY_MS << 30)


def round_up(number: int, step: int) -> int:
    return _divide_up(number, step) * step


def round_down(number: int, step: int) -> int:
    return number // step * step


def _fetch_work(params: dict[str, int], size: int) -> int:
    return _divide_up(size * params["fuel_per_block"], params["fetched_per_block"])


def _divide_up(number: int, divisor: int) -> int:
    return -(-number // divisor)
