"""Fixtures that pytest finds when this package is installed. Only a test that uses one starts a cluster."""

from collections.abc import Iterator

import pytest

from ._blocking import DB, connect
from .testing import Cluster


@pytest.fixture(scope="session")
def shoal_cluster() -> Iterator[Cluster]:
    """A Shoal cluster that all tests of this process share."""
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def shoal_keyspace(shoal_cluster: Cluster) -> Iterator[str]:
    """The name of an empty keyspace, which is deleted after the test."""
    with shoal_cluster.keyspace() as name:
        yield name


@pytest.fixture
def shoal_db(shoal_cluster: Cluster, shoal_keyspace: str) -> Iterator[DB]:
    """A client of shoal_keyspace."""
    with connect(shoal_cluster.url, keyspace=shoal_keyspace) as db:
        yield db
