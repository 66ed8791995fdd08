"""The fixture oncelog_node. pytest finds it once the package is installed."""
from __future__ import annotations

from collections.abc import Iterator

import pytest

from .testing import Node


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("oncelog_apply", "a file with the definitions for oncelog_node, relative to the rootdir")
    parser.addini("oncelog_clock", "the date at which the test clock of oncelog_node starts, such as 2030-01-15")


@pytest.fixture
def oncelog_node(pytestconfig: pytest.Config) -> Iterator[Node]:
    """An empty oncelog node for this test, at `url`, with the settings oncelog_apply and oncelog_clock."""
    try:
        file, clock = pytestconfig.getini("oncelog_apply"), pytestconfig.getini("oncelog_clock")
    except ValueError:  # A conftest.py has imported the fixture without the plugin.
        file = clock = None
    with Node(apply=pytestconfig.rootpath / file if file else None, clock=clock or None) as node:
        yield node
