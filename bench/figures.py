"""Formats measurements as docs/BENCHMARKS.md shows them: two digits, with the spread of the rounds."""

from collections.abc import Iterable, Sequence
from decimal import ROUND_FLOOR, ROUND_HALF_EVEN, Context, Decimal
from statistics import median


def number(value: float, rounding: str = ROUND_HALF_EVEN) -> str:
    rounded = Context(prec=2, rounding=rounding).plus(Decimal(f"{value:.9e}"))
    return f"{rounded:,f}" if value else "0"


def spread(values: Sequence[float], unit: str = "", rounding: str = ROUND_HALF_EVEN) -> str:
    """The median, with the lowest and the highest value."""
    middle, lowest, highest = (number(value, rounding) for value in (median(values), min(values), max(values)))
    return f"{middle}{unit} ({lowest}–{highest})"


def ratios(ours: Sequence[float], theirs: Sequence[float]) -> str:
    """Compares round by round. It rounds down, so that a narrow loss does not read as a tie."""
    return spread([one / other for one, other in zip(ours, theirs, strict=True)], " x", ROUND_FLOOR)


def table(header: Sequence[str], body: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in [header, *body]]
    lines.insert(1, "|---" * len(header) + "|")
    return "\n".join(lines)
