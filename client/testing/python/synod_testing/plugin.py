"""The pytest fixture `synod`. The wheel registers this module as a plugin."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from synod_testing import Cluster


def pytest_configure(config: pytest.Config) -> None:
    marker = "synod(**arguments): arguments of synod_testing.Cluster for the fixture synod"
    config.addinivalue_line("markers", marker)


@pytest.fixture
def synod(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A Synod cluster for this test alone."""
    positional: list[Any] = []
    arguments: dict[str, Any] = {}
    # A test's marker overrides its class's and its module's, one argument or setting at a time.
    for marker in reversed(list(request.node.iter_markers("synod"))):
        settings = {**arguments.get("settings", {}), **(marker.kwargs.get("settings") or {})}
        arguments = {**arguments, **marker.kwargs, "settings": settings}
        positional += marker.args
    with Cluster(*positional, **arguments) as cluster:
        yield cluster


# This older kind of wrapper works with every version of pytest.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Shows the log of every cluster that a failed test got from a fixture."""
    report: pytest.TestReport = (yield).get_result()
    for value in (getattr(item, "funcargs", None) or {}).values():
        if report.failed and isinstance(value, Cluster) and (log := value.log()):
            report.sections.append(("Log of Synod", log))
