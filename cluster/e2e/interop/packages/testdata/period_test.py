"""Checks period() with the table that all three clients share."""
import unittest
from datetime import datetime, timezone
from pathlib import Path
from zoneinfo import ZoneInfo

import oncelog


def moment(text):
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


class Periods(unittest.TestCase):
    def test_the_table(self):
        for line in Path("../../../../httpapi/client/testdata/periods.txt").read_text().splitlines():
            if not line or line.startswith("#"):
                continue
            zone, first_day, at, number, starts, expires = line.split()
            wanted = (int(number), moment(starts), moment(expires))
            self.assertEqual(oncelog.period(moment(first_day), moment(at), zone), wanted, line)
            # Python compares two times in the same zone by their clocks.
            local = [moment(text).astimezone(ZoneInfo(zone)) for text in (first_day, at)]
            self.assertEqual(oncelog.period(*local, ZoneInfo(zone)), wanted, line)

    def test_mistakes(self):
        now = datetime.now(timezone.utc)
        for zone in ("Berlin", "Europe", "", None):
            self.assertRaisesRegex(oncelog.Invalid, "unknown zone", oncelog.period, now, now, zone)
        for time in (datetime.now(), now.date(), "2030-01-15"):
            self.assertRaisesRegex(oncelog.Invalid, "first_day must be", oncelog.period, time, now, "UTC")


unittest.main()
