"""The fixture oncelog_node. pytest finds it once the package is installed."""
from collections.abc import Iterator

import pytest

from .testing import Node


@pytest.fixture
def oncelog_node() -> Iterator[Node]:
    """An empty oncelog node for this test, at `url`."""
    with Node() as node:
        yield node
