"""The pytest fixture `kafka_broker`."""

from collections.abc import Iterator

import pytest

from . import Broker, start


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "kafka_broker(*flags): flags of `mini-broker run` for the fixture kafka_broker")


@pytest.fixture
def kafka_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """An empty Kafka-compatible broker for this test alone, at `kafka_broker.bootstrap_servers`."""
    marker = request.node.get_closest_marker("kafka_broker")
    with start(*(marker.args if marker else ())) as broker:
        yield broker
