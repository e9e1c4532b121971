"""Runs the backup commands under strace, and checks what a power cut could undo.

A file is synced before the rename that publishes it. That rename is synced before success is
reported, and before an older copy is deleted. `syncfs` counts for both.
"""

import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import repair
from machine import TIMEOUT, Machine, descendants
from store import Unavailable, wait_for

EXEMPT = (
    # Locks.
    "backup-state.*.lock",
    "LOCK",
)
WRITES = ("write", "writev", "pwrite64", "pwritev", "ftruncate", "fallocate", "sendfile", "copy_file_range")
CALLS = ",".join((*WRITES, "fsync", "fdatasync", "syncfs", "/^(open|mkdir|link|rename|unlink|rmdir)(at2?)?$"))
SUCCESS = re.compile("the backup is complete|stored the copy|restored the backup")
DESCRIPTOR = re.compile(r"\d+<([^>]*)>")
NAME = re.compile(r'(?:<([^>]*)>, )?"([^"]*)"')


class Disk:
    """Replays a trace, and fails at the first call that breaks a rule."""

    def __init__(self, root: Path, old_copies: set[Path], trace: Path) -> None:
        self.root, self.old_copies = root, old_copies
        # The paths whose content, and those whose directory entry, is not durable.
        self.contents: set[Path] = set()
        self.names: set[Path] = set()
        self.renames: set[Path] = set()
        self.deletions = 0
        # strace breaks the line of a call during which another thread exits.
        text = trace.read_text().replace(" <unfinished ...>\n", "")
        for call, arguments in re.findall(r"^\d+ +(\w+)\((.*)\) += \d.*\n", text, re.MULTILINE):
            self.apply(call, arguments)

    def unsynced(self, below: Path) -> list[str]:
        paths = {path for path in self.contents | self.names if path.is_relative_to(below)}
        return sorted(str(path.relative_to(self.root)) for path in paths if not any(map(path.match, EXEMPT)))

    def has_published(self, pattern: str) -> bool:
        return any(path.match(pattern) for path in self.renames - self.names)

    def require_synced(self, below: Path, event: str) -> None:
        assert not self.unsynced(below), f"not synced before {event}: {self.unsynced(below)}"

    def apply(self, call: str, arguments: str) -> None:
        files = [Path(path) for path in DESCRIPTOR.findall(arguments)]
        if call in WRITES and arguments.startswith(("1<", "2<")):
            if message := SUCCESS.search(arguments):
                self.require_synced(self.root, repr(message[0]))
        elif call in WRITES:
            self.contents.add(files[1 if call == "copy_file_range" else 0])
        elif call == "syncfs":
            self.contents, self.names = set(), set()
        elif call in ("fsync", "fdatasync"):
            self.contents.discard(files[0])
            self.names = {path for path in self.names if path.parent != files[0]}
        else:
            paths = [Path(os.path.normpath(self.root / parent / name)) for parent, name in NAME.findall(arguments)]
            if call.startswith("rename"):
                self.rename(*paths)
            elif call.startswith(("unlink", "rmdir")):
                self.remove(*paths)
            elif not call.startswith("open") or "O_CREAT" in arguments:
                self.names.add(paths[-1])

    def rename(self, source: Path, target: Path) -> None:
        self.names.discard(source)
        self.require_synced(source, f"the rename to {target.name}")
        if target.parent.parent.name in ("copies", "checkpoints"):
            self.require_synced(target.parents[2] / "blocks", f"the point {target.name}")
        if target.name == "followed":
            self.require_synced(target.parent, "the standby's note of its progress")
        self.remove(source)
        self.names.add(target)
        self.renames.add(target)

    def remove(self, path: Path) -> None:
        self.contents.discard(path)
        self.names.discard(path)
        if path in self.old_copies:
            self.require_synced(self.root, f"the deletion of {path.name}")
            self.deletions += 1
        if path.name == "restore.partial":
            # This publishes a restore.
            self.require_synced(path.parent, "the end of the restore")
            self.names.add(path)


class Tracer:
    def __init__(self, binary: str, root: Path) -> None:
        self.binary, self.root, self.trace = binary, root, root / "trace"
        self.old_copies: set[Path] = set()

    def disk(self) -> Disk:
        return Disk(self.root, self.old_copies, self.trace)

    def run(self, command: str, deletes: str | None = None, meanwhile: Callable[[], None] | None = None) -> str:
        """`deletes` is a pattern for the old copies. After `meanwhile`, the command is stopped."""
        self.old_copies = set(self.root.glob(deletes)) if deletes else set()
        self.trace.write_text("")
        strace = [shutil.which("strace"), "-f", "-y", "-z", "-s100", f"--trace={CALLS}", "-o", self.trace]
        words = [*strace, self.binary, *command.split()]
        with subprocess.Popen(words, cwd=self.root, env={}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            try:
                if meanwhile:
                    meanwhile()
                    os.kill(descendants(process.pid)[0], signal.SIGTERM)
                output, _ = process.communicate(timeout=TIMEOUT)
            finally:
                for pid in descendants(process.pid) if process.poll() is None else ():
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
        assert process.returncode == 0, f"{command}: {output}"
        disk = self.disk()
        # A standby may end at any moment, and reports no success.
        if not {"restore", "--follow"} <= set(words):
            disk.require_synced(self.root, f"the end of `{command}`")
        assert disk.renames, f"the trace of `{command}` has no rename"
        assert bool(disk.deletions) == bool(deletes), f"`{command}` deleted no old copy"
        return f"{command}: {len(disk.renames)} renames"


def check(binary: str, directory: Path) -> Iterator[str]:
    if not shutil.which("strace"):
        raise Unavailable("strace is not installed")
    directory.mkdir()
    root = directory.resolve()
    tracer, data = Tracer(binary, root), root / "data"
    with Machine([binary, "--listen=127.0.0.1:0", "--data-dir", data], {}, data, root / "broker.log") as machine:

        def append_after_checkpoint() -> None:
            wait_for("a synced checkpoint", lambda: tracer.disk().has_published("checkpoints/*/*"), TIMEOUT)
            machine.connect().ok("PRODUCE ballast -1 500000", random.randbytes(500_000) + b"\n")

        def wait_for_standby() -> None:
            # The file gets the time of the last applied point.
            followed = root / "spare/data/restore.partial/followed"
            wait_for("the standby", lambda: followed.exists() and followed.stat().st_mtime > 0, TIMEOUT)
            wait_for("the standby to sync its files", lambda: not tracer.disk().unsynced(root), TIMEOUT)

        repair.fill(machine, 500_000)
        machine.start()
        yield tracer.run("backup data new/parent/copy")
        yield tracer.run("backup data other/series --keep=1")
        yield tracer.run("backup data other/series --keep=1", deletes="other/series/*")
        yield tracer.run("backup data store --follow --keep=7 --every=1h", meanwhile=append_after_checkpoint)
        machine.stop()
        yield tracer.run("restore new/parent/copy from/copy")
        yield tracer.run("restore store from/store")
        yield tracer.run("restore store spare/data --follow", meanwhile=wait_for_standby)
        yield tracer.run("restore store spare/data")
        # Without its later points, the copy counts as a single backup, which --keep may delete.
        for point in root.glob("store/copies/*/00*"):
            point.unlink()
        yield tracer.run("backup data store --keep=1", deletes="store/copies/*/0")
        repair.damage(machine)
        yield tracer.run("repair data --from store --yes")


def check_without_syncfs(binary: str) -> Iterator[str]:
    """On tmpfs, as on a NAS, the commands sync file by file."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:
        yield from check(binary, Path(scratch, "syncs"))
