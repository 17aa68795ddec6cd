"""The ratio of two systems that were measured in the same rounds."""

import math
from collections.abc import Sequence
from statistics import geometric_mean, stdev
from typing import TypedDict


class Ratio(TypedDict):
    # The geometric mean over the rounds.
    mean: float
    # Twice the standard error of that mean, or None if there is only one round.
    error: float | None


def summarize(ratios: Sequence[float]) -> Ratio:
    """Takes one positive ratio for each round."""
    mean = geometric_mean(ratios)
    if len(ratios) < 2:
        return Ratio(mean=mean, error=None)
    return Ratio(mean=mean, error=2 * mean * stdev(map(math.log, ratios)) / math.sqrt(len(ratios)))


def text(ratio: Ratio | None) -> str:
    if ratio is None:
        return "-"
    error = "" if ratio["error"] is None else f" ± {ratio['error']:.3f}"
    return f"{ratio['mean']:.3f}{error}"
