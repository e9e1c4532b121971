"""make.py BINARY: how the folders beside this file were written, with the binary of bdb12db.

omitted   a data directory whose last start left out `retention.ms=-1`
standby   a standby that holds the last point of `0.7.0/objects`
"""

import contextlib
import runpy
import shutil
import signal
import tempfile
from pathlib import Path
from subprocess import PIPE, STDOUT, Popen
from types import SimpleNamespace

HERE = Path(__file__).resolve().parent
earlier = SimpleNamespace(**runpy.run_path(str(HERE.parent / "0.5.0/make.py")))


def write_omitted() -> None:
    with earlier.broker(earlier.FLAGS, {}, signal.SIGTERM) as client:
        # One record is from 2001, so the default retention would delete it at once.
        client.request("PRODUCE history 0 3 ts=1000000000000\nold")
    with earlier.broker(earlier.FLAGS.replace(" --config retention.ms=-1", ""), {}, signal.SIGTERM) as client:
        client.request("PING")
    Path("data").rename("omitted")


def write_standby() -> None:
    shutil.copytree(HERE.parent / "0.7.0/objects", "objects")
    command = [earlier.BINARY, "restore", "objects", "standby", "--follow"]
    with Popen(command, env={}, stdout=PIPE, stderr=STDOUT, text=True) as process:
        next(line for line in process.stdout if "has the newest point" in line)
        process.terminate()
        process.communicate()


with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
    write_omitted()
    earlier.shrink()
    # Not shrunk, because a takeover without the store checks each of its files.
    write_standby()
    for folder in ("omitted", "standby"):
        shutil.copytree(folder, HERE / folder)
