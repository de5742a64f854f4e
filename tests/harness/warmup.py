"""Decides when a JVM has warmed up: its rate has stopped rising."""

from collections.abc import Callable

# The arguments of oxkeeper-load for the first minute, before any workload's own warm-up.
MIXED_LOAD = "--op mix:50 --pipeline 4 --size 100 --secs 59 --warmup 1"
WINDOWS_MAX = 40
GAIN_MAX = 1.05


def until_steady(measure: Callable[[], float]) -> tuple[list[float], bool]:
    """Measures until three windows in a row stay within 5 % above the best earlier one.

    Returns the rates, and whether that happened within the limit.
    """
    rates: list[float] = []
    while len(rates) < WINDOWS_MAX:
        rates.append(measure())
        if len(rates) > 3 and max(rates[-3:]) <= GAIN_MAX * max(rates[:-3]):
            return rates, True
    return rates, False
