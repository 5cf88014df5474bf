"""A real cluster for tests, with a keyspace for each test. It needs the program `shoal`.

    with shoal.testing.Cluster() as cluster, cluster.keyspace() as name:
        db = shoal.connect(cluster.url, keyspace=name)

pytest has the same as the fixtures shoal_cluster, shoal_keyspace and shoal_db.
"""

import contextlib
import http.client
import json
import os
import secrets
import subprocess
import tempfile
from collections.abc import Iterator
from typing import Self

_FLAGS = "--in-process --kv 1 --engine mem --free-ports --stop-with-stdin --db.timeout 120 -o json"
_KEYSPACES = "/pd/api/v2/keyspaces"


class Cluster:
    """A playground with one store in memory, on free ports. It stops with close, or else with this process."""

    url: str
    """The URL of the gateway, for shoal.connect."""
    pd: str
    """The host:port of the scheduler, for `shoal ctl --pd`."""

    def __init__(self) -> None:
        """Starts the program that the variable SHOAL_BIN names, or `shoal`, and waits until the cluster is ready."""
        program = os.environ.get("SHOAL_BIN") or "shoal"
        command = [program, "playground", *_FLAGS.split()]
        with tempfile.TemporaryFile() as messages:
            try:
                self._process = subprocess.Popen(
                    command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=messages
                )
            except OSError as e:
                raise RuntimeError(f"cannot run {program}: put shoal on the PATH, or name it in SHOAL_BIN") from e
            assert self._process.stdout
            if not (line := self._process.stdout.readline()):
                self.close()
                messages.seek(0)
                raise RuntimeError(f"{program} playground has ended:\n{messages.read().decode(errors='replace')}")
        addresses = json.loads(line)
        self.url, self.pd = addresses["http"], addresses["pd"][0]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the cluster, which removes its data."""
        with self._process as process:
            process.terminate()  # a forked process may keep the pipe to its standard input open
            process.wait()

    @contextlib.contextmanager
    def keyspace(self) -> Iterator[str]:
        """Creates an empty keyspace, yields its name, and deletes it."""
        name = "test-" + secrets.token_hex(6)
        self._ask("POST", _KEYSPACES, name=name)
        try:
            yield name
        finally:  # a cluster has at most 1,000 keyspaces
            for state in "DISABLED", "ARCHIVED":
                self._ask("PUT", f"{_KEYSPACES}/{name}/state", state=state)

    def _ask(self, method: str, path: str, **body: str) -> None:
        with contextlib.closing(http.client.HTTPConnection(self.pd, timeout=120)) as scheduler:
            scheduler.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            answer = scheduler.getresponse()
            if answer.status != http.HTTPStatus.OK:
                raise RuntimeError(f"the scheduler has refused {method} {path}: {answer.read().decode()}")
