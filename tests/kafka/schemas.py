"""The serializers of Confluent and others against the schema registry: on an open broker, and over TLS as a user who is no admin.

Each program takes URL, and for the protected broker USER PASSWORD CA. It reads with a second client what a first one wrote, so that no cache helps.
"""

from pathlib import Path

import broker
import installs
from security import Files

SOURCES = Path(installs.HERE, "clients")


def against_both(command):
    with broker.Broker(["--http-writes"]) as address:
        installs.call([*command, f"http://{address}"], seconds=120)
    server = broker.Broker(["--http-writes"])
    with server as address:
        data, admin, out = (f"{server.directory}/{name}" for name in ("data", "admin", "app"))
        server.run("secure", "--data-dir", data, "--out", admin)
        installs.call([server.program, "users", "add", "app", "--write", "*", "--out", out, "--data-dir", data])
        files = Files(Path(out))
        installs.call([*command, f"https://{address}", files.user, files.password, files.ca], seconds=120, NODE_EXTRA_CA_CERTS=files.ca)


def python():
    against_both([installs.python("confluent-kafka[avro,protobuf,json]==2.16.2", "grpcio-tools"), SOURCES / "python/serializers.py"])


def javascript():
    against_both(["node", Path(installs.node("@confluentinc/schemaregistry@1.10.1"), "serializers.mjs")])


def kafkajs():
    against_both(["node", Path(installs.node("@kafkajs/confluent-schema-registry@4.1.0"), "kafkajs_registry.mjs")])


def go():
    program = Path(installs.place("go"), "schemas")
    installs.install(["go", "build", "-mod=mod", "-o", program, "."], SOURCES / "go-schemas")
    against_both([program])
