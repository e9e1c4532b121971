"""`mini-broker mirror` to and from three Kafka nodes while processes are killed, in plain text and over SASL_SSL. librdkafka compares the copies."""

import contextlib
import os
import pathlib
import shutil
import time

import broker
import installs
import programs

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def run():
    ours = broker.Broker()
    with ours, contextlib.ExitStack() as stack:
        directory = pathlib.Path(ours.directory)
        secured = broker.Broker()
        port = stack.enter_context(secured).rsplit(":", 1)[1]
        secured.kill()
        ours.run("secure", "--data-dir", f"{secured.directory}/data", "--out", f"{directory}/admin", "--port", port)
        secured.restart()
        nodes, kafka, kafka_file = start_cluster(stack, directory, pathlib.Path(secured.directory, "data/tls"))

        ours.ask("CREATE out partitions=3")
        copy_with_kills(ours, nodes[1], ours.address, kafka, "out")
        copy_with_kills(ours, nodes[2], kafka, ours.address, "in")

        our_file = f"file:{directory}/admin/client.conf"
        ours.run("topics", "create", "secure-out", "--partitions", "3", "--connect", our_file)
        copy_with_kills(secured, nodes[1], our_file, kafka_file, "secure-out")
        copy_with_kills(secured, nodes[2], kafka_file, our_file, "secure-in")
        finish_in_both_directions(ours, kafka)
        copy_both_ways(ours, kafka)
        miss_a_tombstone(ours, kafka)
        restore_the_source(ours, kafka)
        copy_without_a_leader(ours, nodes[1], kafka)


def copy_with_kills(ours, leader, source, target, topic):
    """Each kill follows the first sign of a transfer in our broker's I/O counters, so that requests are in flight."""
    words = ["mirror", "--from", source, "--to", target, "--topic", topic, "--groups"]
    for victim in ("mirror", "broker", "leader"):
        client(source, "write", topic)
        before = transferred(ours)
        with programs.Program("mirror", [ours.program, *words, "--follow"], ours.directory) as mirror:
            mirror.wait_for("a transfer", lambda before=before: transferred(ours) > before + 20_000)
            if victim == "broker":
                ours.kill()
                ours.restart()
            elif victim == "leader":
                leader.process.kill()
                leader.process.wait()
            if victim != "mirror":
                mirror.wait_for("a complete copy", lambda: installs.finish([ours.program, *words[:-1], "--verify"]).returncode == 0, 300)
            mirror.process.kill()
    ours.run(*words)
    ours.run(*words, "--verify")
    compare(source, topic, target, topic)
    restart(leader)


def finish_in_both_directions(ours, kafka):
    """Each source holds a record above its present limit, with timestamps that the broker has set."""
    for source, target, topic in ((kafka, ours.address, "history-in"), (ours.address, kafka, "history-out")):
        client(source, "history", topic)
        words = ["mirror", "--from", source, "--to", target, "--topic", topic]
        for _ in range(2):
            ours.run(*words, "--finish")
            expected = client(source, "settings", topic)
            wait_until(f"the settings of {topic}", lambda target=target, topic=topic, expected=expected: client(target, "settings", topic) == expected)
            ours.run(*words, "--verify")
            compare_records(source, target, topic)
            # The finished copy refuses this one until the mirror has relaxed its settings.
            client(source, "history", topic)


def copy_both_ways(ours, kafka):
    ours.run("produce", "site-ours", text="1\n")
    client(kafka, "fill", "site-kafka")
    for _ in range(2):
        out = ours.run("mirror", "--from", ours.address, "--to", kafka, "--topic", "site-*", "--prefix", "site-a.")
        back = ours.run("mirror", "--from", kafka, "--to", ours.address, "--topic", "site-*", "--prefix", "site-b.")
        copies = [row.split("\t")[0] for row in out + back]
        if copies != ["site-a.site-ours", "site-b.site-kafka"]:
            raise AssertionError(f"two mirrors made the copies {copies}")


def miss_a_tombstone(ours, kafka):
    words = ["mirror", "--from", kafka, "--to", ours.address, "--topic", "table"]
    client(kafka, "table", "table")
    ours.run(*words)
    client(kafka, "tombstone", "table")

    def has_expired():
        client(kafka, "fill", "table")
        return not any("gone" in row for row in client(kafka, "read_committed", "table"))

    wait_until("the expiry of the tombstone", has_expired)
    for flags in ([], ["--verify"]):
        expect_failure(ours, [*words, *flags], "keeps keys that the source has deleted (1 in all")


def restore_the_source(ours, kafka):
    words = ["--to", kafka, "--topic", "restored"]
    ours.run("produce", "restored", text="1\n")
    restored = broker.Broker()
    with restored:
        restored.kill()
        shutil.rmtree(f"{restored.directory}/data")
        ours.run("backup", f"{ours.directory}/data", f"{restored.directory}/data")
        restored.restart()
        ours.run("produce", "restored", text="lost\n")
        ours.run("mirror", "--from", ours.address, *words)
        restored.run("produce", "restored", text="2\n3\n")
        expect_failure(ours, ["mirror", "--from", restored.address, *words], "offset 1 that is not what was copied")


def expect_failure(ours, words, message):
    done = installs.finish([ours.program, *words])
    if done.returncode != 1 or message not in done.stderr:
        raise AssertionError(f"{' '.join(words)}: exit code {done.returncode} without {message!r}: {done.stderr[-600:]}")


def wait_until(event, condition):
    deadline = time.monotonic() + 300
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {event}")


def compare_records(source, target, topic):
    if client(source, "read_committed", topic) != client(target, "read_uncommitted", topic):
        raise AssertionError(f"the copy of {topic} differs")


def copy_without_a_leader(ours, node, kafka):
    """The only replica of partition 1 is on `node`."""
    client(kafka, "unreplicated", "single")
    node.stop()
    with programs.Program("mirror", [ours.program, "mirror", "--from", kafka, "--to", ours.address, "--topic", "single", "--follow"], ours.directory) as mirror:
        mirror.wait_for("the warning", lambda: "single/1 has no leader on the source; the other" in mirror.said())
        mirror.wait_for("the other partitions", lambda: sorted(ours.run("consume", "single")) == ["0", "2"])
        restart(node)
        mirror.wait_for("all partitions", lambda: sorted(ours.run("consume", "single")) == ["0", "1", "2"])


def restart(node):
    starts = node.said().count("Kafka Server started")
    node.__enter__()
    node.wait_for("the restart", lambda: node.said().count("Kafka Server started") > starts, 300)


def transferred(ours):
    counters = pathlib.Path(f"/proc/{ours.process.pid}/io").read_text(encoding="utf-8").split()
    return sum(int(counters[counters.index(name) + 1]) for name in ("rchar:", "wchar:"))


def compare(source, topic, target, copy):
    for source_role, target_role in (("read_committed", "read_uncommitted"), ("midway", "midway")):
        expected, found = client(source, source_role, topic), client(target, target_role, copy)
        if found != expected or len(expected) < 1000:
            raise AssertionError(f"{target_role} of {copy} differs: {len(found)} records, expected {len(expected)}")


def client(address, role, topic):
    program = os.path.join(installs.HERE, "clients", "python", "mirrored.py")
    return installs.call([installs.python("confluent-kafka==2.16.2"), program, address, role, topic]).splitlines()


def start_cluster(stack, directory, tls):
    """Returns the nodes, of which the first is the controller, and the addresses for plain text and for SASL_SSL."""
    keystore = directory / "keystore.pem"
    keystore.write_bytes(b"".join((tls / name).read_bytes() for name in ("server.key", "server.pem")))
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
            "log.cleaner.backoff.ms": 500,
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
