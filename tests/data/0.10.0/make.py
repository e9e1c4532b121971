"""make.py BINARY: how the folder beside this file was written, with the binary of f71a861.

settings   a data directory with ignorable settings of a topic and of the broker, a group's limit, and the result of a failed backup
"""

import contextlib
import runpy
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from types import SimpleNamespace

HERE = Path(__file__).resolve().parent
earlier = SimpleNamespace(**runpy.run_path(str(HERE.parent / "0.5.0/make.py")))


def write_settings() -> None:
    with earlier.broker(earlier.FLAGS, {}, signal.SIGTERM) as client:
        client.request("CREATE orders remote.copy.lag.ms=5000", "PUT orders shoes", "COMMIT billing orders/0 1")
        connect = f"--connect {client.address}"
        earlier.run(f"groups alter billing --config max.record.wait.ms=90000 {connect}")
        default = "--entity-type brokers --entity-default --add-config errors.deadletterqueue.topic.name.prefix=dead."
        Path("kafka-configs").symlink_to(earlier.BINARY)
        subprocess.run(["./kafka-configs", "--alter", *default.split(), "--bootstrap-server", client.address], env={}, check=True)
        Path("file").touch()
        failed = subprocess.run([earlier.BINARY, "backup", "data", "file/series", "--keep", "2"], env={}, check=False)
        assert failed.returncode == 1
    Path("data").rename("settings")


with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
    write_settings()
    earlier.shrink()
    shutil.copytree("settings", HERE / "settings")
