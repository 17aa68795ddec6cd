"""The pytest fixture `synod`. The wheel registers this module as a plugin."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from synod_testing import Cluster


def pytest_configure(config: pytest.Config) -> None:
    marker = "synod(brokers=1, apply=None, settings=None): the cluster of the fixture synod"
    config.addinivalue_line("markers", marker)


@pytest.fixture
def synod(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A Synod cluster for this test alone."""
    marker = request.node.get_closest_marker("synod")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        yield cluster


# This older kind of wrapper works with every version of pytest.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Shows the log of every cluster that a failed test got from a fixture."""
    report: pytest.TestReport = (yield).get_result()
    for value in (getattr(item, "funcargs", None) or {}).values():
        if report.failed and isinstance(value, Cluster) and (log := value.log()):
            report.sections.append(("Log of Synod", log))
