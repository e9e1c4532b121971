"""The shop's topics and applications, and their processes."""

import json
from pathlib import Path

import installs
from broker import Broker
from programs import JVM, Program

CLIENTS = Path(installs.HERE, "clients")

# What the storefront writes, in records per second.
RATES = {
    "orders": 3,
    "page-views": 10,
    "searches": 5,
    "carts": 2,
    "reviews": 2,
    "prices": 2,
    "products": 1,
    "stock-levels": 1,
    "audit-log": 2,
    "ad-clicks": 1,
    "wishlists": 0.5,
    "coupons": 0.2,
    "announcements": 0.2,
    "returns": 0.1,
}
OTHER_TOPICS = [
    "customers",
    "invoices",
    "payments",
    "shipments",
    "emails",
    "refunds",
    "recommendations",
    "published-reviews",
    "search-counts",
    "supplier-orders",
    "temperatures",
    "gift-cards",
    "orders-dlq",
    "orders-retry",
    "newsletters",
]
COMPACTED = ["prices", "products", "stock-levels"]
UNPARTITIONED = ["announcements", "temperatures", "orders-dlq", "orders-retry"]
STREAMS_TOPICS = ["search-stats-words-repartition", "search-stats-words-changelog"]

# Each application is a client library and its arguments.
SERVICES = {
    "storefront": ["confluent", "storefront", json.dumps(RATES)],
    "accounts": ["confluent", "accounts", "customers", "name", "email"],
    "billing-1": ["confluent", "forward", "prod-eu1-billing", "orders", "invoices"],
    "billing-2": ["confluent", "forward", "prod-eu1-billing", "orders", "invoices"],
    "shipping": ["kafkajs", "prod-eu1-shipping", "orders", "shipments"],
    "cashier": ["confluent", "forward", "cashier", "invoices", "payments"],
    "ledger": ["confluent", "ledger", "ledger", "payments"],
    "fraud-check": ["kafka-python", "payments", "fraud-check"],
    "mailer": ["kafkajs", "mailer", "shipments", "emails"],
    "moderation": ["kafkajs", "moderation", "reviews", "published-reviews"],
    "recommender": ["confluent", "forward", "recommender", "page-views", "recommendations"],
    "refunder": ["confluent", "forward", "refunder", "returns", "refunds"],
    # Each instance has its own group, because it needs every record.
    "web-1": ["confluent", "follow", "web-7f3a9c01", "announcements"],
    "web-2": ["confluent", "follow", "web-2be84d66", "announcements"],
    "price-cache-1": ["kafka-python", "prices"],
    "price-cache-2": ["kafka-python", "prices"],
    "product-cache": ["confluent", "cache", "product-cache", "products"],
    "wallet": ["confluent", "follow", "wallet", "gift-cards"],
    "dlq-monitor": ["confluent", "follow", "dlq-monitor", "orders-dlq"],
}
# The other two wait on empty topics.
BUSY_SERVICES = SERVICES.keys() - {"wallet", "dlq-monitor"}

# These undo the tuning in WordCount.java.
STREAMS_DEFAULTS = [
    "commit.interval.ms=30000",
    "repartition.purge.interval.ms=30000",
    "num.stream.threads=1",
]


def install_clients() -> dict[str, list]:
    """The command of each client library, which takes the broker's address next."""
    return {
        "confluent": [
            installs.python("confluent-kafka[avro,protobuf,json]==2.16.2", "grpcio-tools"),
            CLIENTS / "python/shop_confluent.py",
        ],
        "kafka-python": [
            installs.python("kafka-python==3.0.12"),
            CLIENTS / "python/shop_kafka_python.py",
        ],
        "kafkajs": ["node", Path(installs.node("kafkajs@2.2.4"), "shop.mjs")],
        "streams": [*JVM, "-cp", installs.platform_jars(), CLIENTS / "java/WordCount.java"],
    }


class Shop:
    def __init__(self, server: Broker, clients: dict[str, list]) -> None:
        self.server = server
        self.clients = clients
        self.running: dict[str, Program] = {}

    def create_topics(self) -> None:
        for topic in [*RATES, *OTHER_TOPICS]:
            flags = ["--partitions", "1" if topic in UNPARTITIONED else "3"]
            if topic in COMPACTED:
                flags += ["--config", "cleanup.policy=compact"]
            self.server.run("topics", "create", topic, *flags)

    def command(self, client: str, *arguments: str) -> list:
        return [*self.clients[client], self.server.address, *arguments]

    def run_job(self, *arguments: str) -> str:
        """Runs a role of shop_confluent.py to its end, and returns its output."""
        return installs.call(self.command("confluent", *arguments), seconds=120)

    def start(self, name: str, *extra_arguments: str) -> None:
        self._spawn(name, self.command(*SERVICES[name], *extra_arguments))

    def start_streams(self) -> None:
        state = f"{self.server.directory}/state"
        settings = ["application.id=search-stats", *STREAMS_DEFAULTS]
        command = self.command("streams", "searches", "search-counts", state, *settings)
        self._spawn("search-stats", command)

    def _spawn(self, name: str, command: list) -> None:
        self.running[name] = Program(name, command, self.server.directory).__enter__()

    def stop(self, name: str) -> None:
        self.running[name].stop()
        del self.running[name]

    def restart(self, name: str, *extra_arguments: str) -> None:
        self.stop(name)
        self.start(name, *extra_arguments)

    def handled(self, name: str) -> list[str]:
        """A line for each record that a service has handled, across its restarts."""
        lines = self.running[name].said().splitlines()
        return [line for line in lines if line.startswith("handled ")]

    def check_running(self) -> None:
        for name, program in self.running.items():
            assert program.process.poll() is None, f"{name} has exited: {program.said()[-600:]}"

    def close(self) -> None:
        for program in self.running.values():
            program.process.kill()
            program.process.wait()
