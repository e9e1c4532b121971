"""`mini-broker mirror` to and from three Kafka nodes while processes are killed, and once more over SASL_SSL. librdkafka compares the copies."""

import contextlib
import os
import pathlib

import broker
import installs
import programs

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def run():
    ours = broker.Broker()
    with ours, contextlib.ExitStack() as stack:
        directory = pathlib.Path(ours.directory)
        port = str(programs.free_port())
        ours.run("secure", "--data-dir", f"{directory}/secured", "--out", f"{directory}/admin", "--port", port)
        nodes, kafka, kafka_file = start_cluster(stack, directory)

        ours.ask("CREATE out partitions=3")
        client(ours.address, "write", "out")
        copy_with_kills(ours, nodes[1], ours.address, kafka, "out")
        client(kafka, "write", "in")
        copy_with_kills(ours, nodes[2], kafka, ours.address, "in")

        command = [ours.program, "--listen", f"127.0.0.1:{port}", "--data-dir", f"{directory}/secured"]
        secured = stack.enter_context(programs.Program("secured", command, directory))
        secured.wait_for("the start", lambda: "ready on" in secured.said())
        our_file = f"file:{directory}/admin/client.conf"
        ours.run("mirror", "--from", kafka_file, "--to", our_file, "--groups", "--topic", "in")
        ours.run("mirror", "--from", our_file, "--to", kafka_file, "--groups", "--prefix", "back.")
        compare(kafka, "in", kafka, "back.in")


def copy_with_kills(ours, leader, source, target, topic):
    """Each kill follows the first sign of a transfer in our broker's I/O counters, so that requests are in flight."""
    words = ["mirror", "--from", source, "--to", target, "--topic", topic, "--groups"]
    for victim in ("mirror", "broker", "leader"):
        with programs.Program("mirror", [ours.program, *words, "--follow"], ours.directory) as mirror:
            before = written(ours)
            mirror.wait_for("a transfer", lambda before=before: written(ours) > before + 20_000)
            if victim == "broker":
                ours.kill()
                ours.restart()
            elif victim == "leader":
                leader.process.kill()
                leader.process.wait()
                mirror.wait_for("a complete copy", lambda: installs.finish([ours.program, *words[:-1], "--verify"]).returncode == 0, 300)
            mirror.process.kill()
        if victim != "leader":
            client(source, "write", topic)
    ours.run(*words)
    compare(source, topic, target, topic)
    starts = leader.said().count("Kafka Server started")
    leader.__enter__()
    leader.wait_for("the restart", lambda: leader.said().count("Kafka Server started") > starts, 300)


def written(ours):
    counters = pathlib.Path(f"/proc/{ours.process.pid}/io").read_text(encoding="utf-8").split()
    return int(counters[counters.index("wchar:") + 1])


def compare(source, topic, target, copy):
    for source_role, target_role in (("read_committed", "read_uncommitted"), ("midway", "midway")):
        expected, found = client(source, source_role, topic), client(target, target_role, copy)
        if found != expected or len(expected) < 1000:
            raise AssertionError(f"{target_role} of {copy} differs: {len(found)} records, expected {len(expected)}")


def client(address, role, topic):
    program = os.path.join(installs.HERE, "clients", "python", "mirrored.py")
    return installs.call([installs.python("confluent-kafka==2.16.2"), program, address, role, topic]).splitlines()


def start_cluster(stack, directory):
    """Returns the nodes, of which the first is the controller, and the addresses for plain text and for SASL_SSL."""
    keystore = directory / "keystore.pem"
    keystore.write_bytes(b"".join((directory / "secured/tls" / name).read_bytes() for name in ("server.key", "server.pem")))
    controller, *addresses = (f"127.0.0.1:{programs.free_port()}" for _ in range(7))
    nodes = []
    for number in range(3):
        listeners = f"PLAINTEXT://{addresses[number]},SASL_SSL://{addresses[3 + number]}"
        settings = programs.properties(f"{directory}/kafka{number}.properties", {
            "process.roles": "broker" if number else "broker,controller",
            "node.id": number,
            "controller.quorum.voters": f"0@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": listeners if number else f"{listeners},CONTROLLER://{controller}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{PLAIN} user_mirror="secret";',
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
            "log.dirs": directory / f"kafka{number}",
            "log.cleaner.dedupe.buffer.size": 4 << 20,
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "num.partitions": 3,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 1,
        })
        installs.call(programs.java("", "kafka.tools.StorageTool", directory, "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", settings).command)
        nodes.append(stack.enter_context(programs.java(f"kafka{number}", "kafka.Kafka", directory, settings)))
    for node in nodes:
        node.wait_for("the start", lambda node=node: "Kafka Server started" in node.said(), 300)
    file = programs.properties(f"{directory}/kafka.conf", {
        "bootstrap.servers": ",".join(addresses[3:]),
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "mirror",
        "sasl.password": "secret",
        "ssl.ca.location": directory / "admin/ca.pem",
    })
    return nodes, ",".join(addresses[:3]), f"file:{file}"
