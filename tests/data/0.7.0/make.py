"""make.py BINARY: how the folders beside this file were written, with the binary of 67dcd35.

stopped, killed   data directories after SIGTERM and SIGKILL; the second has a journal
series            two copies of `stopped` from `backup --keep`; only the second has the record "late"
objects           a continuous backup of three copies. The second adds "late", and the third, which
                  follows a takeover, "restored"
replaced          the data directory that wrote the first two copies
restored          what `restore` made of the second copy; no broker has started on it
backed-up         the data directory that wrote the third copy, seconds after its restore
"""

import contextlib
import os
import runpy
import shutil
import signal
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

HERE = Path(__file__).resolve().parent
earlier = SimpleNamespace(**runpy.run_path(str(HERE.parent / "0.5.0/make.py")))


def write_objects() -> None:
    for copy, record in enumerate(["", "late", "restored"], 1):
        if record == "restored":
            os.rename("data", "replaced")
            earlier.run("restore objects restored")
        with earlier.broker(f"{earlier.FLAGS} --backup objects --backup-every 500ms", {}, signal.SIGTERM) as client:
            while len(list(Path("objects").glob("copies/*/0"))) < copy:
                time.sleep(0.1)
            if record:
                client.request(f"PUT orders {record}")
            else:
                earlier.fill(client)
            # `restore --at` can then tell the points apart.
            time.sleep(1.5)
        time.sleep(1.5)
    os.rename("data", "backed-up")


with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
    earlier.write_directory("stopped", signal.SIGTERM)
    earlier.write_directory("killed", signal.SIGKILL)
    write_objects()
    earlier.shrink()
    for folder in ("stopped", "killed", "series", "objects", "replaced", "restored", "backed-up"):
        shutil.copytree(folder, HERE / folder)
