"""A broker with its backup process and data directory, which can all be lost at once."""

import base64
import contextlib
import http.client
import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from store import wait_for

PASSWORD = "password-of-the-test"
BACKUP_TIME_METRIC = "mini_broker_last_backup_timestamp_seconds"
TIMEOUT = 120


class Lines:
    """A connection in the line protocol."""

    def __init__(self, port: int, user: str | None = None) -> None:
        with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:
            self.stream = connection.makefile("rwb")
        if user:
            self.ok(f"AUTH {user} {PASSWORD}")

    def request(self, line: str, payload: bytes = b"") -> str:
        self.stream.write(line.encode() + b"\n" + payload)
        self.stream.flush()
        return self.stream.readline().decode()

    def ok(self, line: str, payload: bytes = b"") -> list[str]:
        response = self.request(line, payload)
        assert response.startswith("OK"), f"{line[:100]}: {response}"
        return response.split()[1:]

    def rows(self, line: str) -> list[list[str]]:
        return [self.stream.readline().decode().rstrip("\n").split("\t") for _ in range(int(self.ok(line)[0]))]


def call_http(port: int, user: str | None, path: str, body: str | None = None) -> str:
    headers = {"Content-Type": "application/json"}
    if user:
        headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, TIMEOUT)) as connection:
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        text = response.read().decode()
    assert response.status == 200, f"{path}: {response.status} {text}"
    return text


def descendants(pid: int) -> list[int]:
    found = []
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            for child in map(int, (task / "children").read_text().split()):
                found += [child, *descendants(child)]
    return found


class Machine:
    def __init__(self, command: Sequence[str | Path], env: dict[str, str], data: Path, log: Path) -> None:
        self.command, self.env, self.data, self.log = command, env, data, log
        self.process: subprocess.Popen[bytes] | None = None
        self.admin: str | None = None
        self.port = self.log_start = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self.kill()
        if error and self.process:
            error.add_note(f"The broker's log ends with:\n{self.output()[-1500:]}")

    def output(self) -> str:
        """The log since the last start."""
        return self.log.read_bytes()[self.log_start :].decode(errors="replace")

    def spawn(self) -> None:
        with self.log.open("ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(self.command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def try_start(self) -> bool:
        """Waits until the broker is ready or has exited."""
        self.spawn()
        ready = re.compile(r" ready on 127\.0\.0\.1:(\d+),")
        wait_for("the broker to start or exit", lambda: ready.search(self.output()) or self.process.poll() is not None)
        if match := ready.search(self.output()):
            self.port = int(match[1])
        return bool(match)

    def start(self) -> None:
        assert self.try_start(), f"the broker exited with {self.process.returncode}"

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0, f"the broker exited with {self.process.returncode}"

    def kill(self) -> None:
        """The backup ends first, so that it cannot store a final point. The broker is paused, so that it cannot restart the backup."""
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGSTOP)
            for pid in reversed(descendants(self.process.pid)):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.process.kill()
            self.process.wait()

    def lose(self) -> None:
        self.kill()
        shutil.rmtree(self.data)

    def run(self, *arguments: str | Path) -> str:
        """Returns the output of a subcommand, which must succeed."""
        env = self.env | {"MINI_BROKER_CONNECT": f"127.0.0.1:{self.port}"}
        result = subprocess.run([self.command[0], *arguments], env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert result.returncode == 0, f"{arguments[0]} exited with {result.returncode}: {result.stderr}{result.stdout}"
        return result.stdout

    def connect(self) -> Lines:
        return Lines(self.port, self.admin)

    def backup_time(self) -> float:
        """The time of the last stored cut in seconds since 1970, or 0."""
        match = re.search(rf"^{BACKUP_TIME_METRIC} (\S+)", call_http(self.port, self.admin, "/metrics"), re.MULTILINE)
        return float(match[1]) if match else 0

    def wait_for_backup(self, moment: float, seconds: float = 180) -> None:
        wait_for("the backup to catch up", lambda: self.backup_time() > moment, seconds)

    def backup_warnings(self) -> list[str]:
        return [message for kind, message in self.connect().rows("WARNINGS") if kind.startswith("backup")]
