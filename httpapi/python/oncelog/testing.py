"""A fresh node for each test. It's the real program, started with "oncelog serve --temporary"."""
from __future__ import annotations

import json
import os
import subprocess

from ._errors import Error


class Node:
    """An empty node at `url`. It ends with stop(), with its `with` block, or with this process.

    `apply` names a file for "oncelog apply", whose definitions the node starts with.
    """

    def __init__(self, *, apply: str | os.PathLike[str] | None = None) -> None:
        flags = [] if apply is None else ["--apply", os.fspath(apply)]
        binary = os.environ.get("ONCELOG_BINARY") or "oncelog"
        advice = (
            "get the current program from https://github.com/oncelog/oncelog/releases, "
            "and put it on the PATH or name it in ONCELOG_BINARY")
        try:
            self._process = subprocess.Popen(
                [binary, "serve", "--temporary", *flags], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        except OSError as error:
            raise Error(f"can't run {binary}: {error.strerror}; {advice}") from None
        assert self._process.stdout
        try:
            self.url: str = json.loads(self._process.stdout.readline())["url"]
        except ValueError:
            self.stop()
            raise Error(f"{binary} has started no node, and its output says why. If it's too old, {advice}") from None

    def stop(self) -> None:
        """Stop the node, and wait until it has removed its data."""
        with self._process:
            self._process.terminate()  # Closing its input isn't enough while a forked child has a copy.

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
