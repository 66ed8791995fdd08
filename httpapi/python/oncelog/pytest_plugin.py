"""The fixture oncelog_node. pytest finds it once the package is installed."""
from __future__ import annotations

from collections.abc import Iterator

import pytest

from .testing import Node


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("oncelog_apply", "a file with the definitions for oncelog_node, relative to the rootdir")


@pytest.fixture
def oncelog_node(pytestconfig: pytest.Config) -> Iterator[Node]:
    """An empty oncelog node for this test, at `url`, with the definitions of the setting oncelog_apply."""
    try:
        file = pytestconfig.getini("oncelog_apply")
    except ValueError:  # A conftest.py has imported the fixture without the plugin.
        file = None
    with Node(apply=pytestconfig.rootpath / file if file else None) as node:
        yield node
