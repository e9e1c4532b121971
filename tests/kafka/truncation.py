"""Java, confluent-kafka and franz-go continue across a restart, and across a restored backup that lacks records they have read."""

import os
import re
import shutil
import signal
import subprocess
from contextlib import ExitStack

import broker
import groups
from programs import Program


def run():
    server, commands = broker.Broker(), groups.commands()
    sent = []

    def send(count):
        for _ in range(count):
            sent.append(str(len(sent)))
            for topic in commands:
                server.ask(f"PUT {topic} {sent[-1]}")

    def expect_all():
        for member in members:
            member.wait_for(f"record {sent[-1]}", lambda member=member: f"record {sent[-1]}\n" in member.said())
        received = {member.name: re.findall(r"^record (\d+)$", member.said(), re.MULTILINE) for member in members}
        if wrong := {name: values for name, values in received.items() if values != sent}:
            raise AssertionError(f"records were skipped or repeated: {wrong}")

    with server as address, ExitStack() as stack:
        data, backup = (os.path.join(server.directory, name) for name in ("data", "backup"))
        # Each has a topic and a group of its own.
        send(1)
        members = [stack.enter_context(Program(name, [*command, address, "classic", name], server.directory)) for name, command in commands.items()]
        expect_all()
        server.kill()
        subprocess.run(["cp", "-a", data, backup], check=True)
        server.restart()
        send(10)
        expect_all()
        # The log must grow past their positions before they reconnect. Otherwise their offsets are just out of range.
        for member in members:
            member.process.send_signal(signal.SIGSTOP)
        try:
            server.kill()
            shutil.rmtree(data)
            os.rename(backup, data)
            server.restart()
            send(15)
        finally:
            for member in members:
                member.process.send_signal(signal.SIGCONT)
        expect_all()
