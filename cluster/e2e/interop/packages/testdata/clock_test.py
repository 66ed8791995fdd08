"""What the guide's examples leave out. pytest runs this next to them."""
import asyncio
from datetime import date, datetime, timedelta, timezone

import oncelog
import pytest
from oncelog.testing import Node


def test_each_kind_of_time():
    with Node(clock=date(2001, 1, 1)) as node:
        assert node.advance(timedelta(days=1)).day == 2
        assert node.advance(by=3600).hour == 1
        assert node.advance(to=datetime(2001, 1, 5, 1, tzinfo=timezone(timedelta(hours=2)))).day == 4
        assert node.advance(to="1999-01-01").year == 2001


def test_mistakes_move_nothing(oncelog_node):
    for how in [{}, {"by": -1}, {"by": "1 month"}, {"to": datetime(2031, 1, 1)}, {"by": 9e6, "to": "2031-01-01"}]:
        with pytest.raises(oncelog.Invalid):
            oncelog_node.advance(**how)
    assert oncelog_node.now().date() == date(2030, 1, 15)


def test_a_node_without_a_clock():
    with Node() as node, pytest.raises(oncelog.Invalid, match="oncelog_clock"):
        node.advance(by="1d")


def test_lost_settlements_and_batches(oncelog_node):
    async def lose(log):
        oncelog_node.lose_next_reply()
        hold = await log.hold("usage", {"customer": "acme", "usd": 1}, limits={"wallet": 9})
        with pytest.raises(oncelog.Unavailable, match="lose this reply") as lost:
            await hold.settle()
        oncelog_node.lose_next_reply()
        with pytest.raises(oncelog.Unavailable) as lost_again:
            await log.publish_batch(lost.value.events)
        assert [receipt.status for receipt in await log.publish_batch(lost_again.value.events)] == ["duplicate"]

    asyncio.run(lose(oncelog.AsyncClient(oncelog_node.url)))


def test_that_fails_with_the_real_date(oncelog_node):
    oncelog.Client(oncelog_node.url).publish("usage", {"customer": "acme", "usd": 1}, limits={"wallet": 0})
