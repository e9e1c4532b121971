"""The broker in a root directory of its own, which it takes for the image. /data is the volume."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import broker
import installs

UNSHARE = [shutil.which("unshare") or "unshare", "--map-root-user"]


class Container:
    def __init__(self, directory):
        if not shutil.which("unshare") or subprocess.run([*UNSHARE, "true"], check=False).returncode:
            raise installs.Unavailable("there are no user namespaces")
        self.root, self.process = Path(directory, "root"), None
        self.variables = {}
        program = broker.Broker().program
        libraries = re.findall(r"/\S+", subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout)
        for source, target in [(program, "/bin/mini-broker"), *zip(libraries, libraries, strict=True)]:
            subprocess.run(["install", "-D", source, f"{self.root}{target}"], check=True)
        for name in ("kafka-storage", "kafka-configs"):
            (self.root / "bin" / name).symlink_to("mini-broker")
        for path in ("etc/kafka/docker", "opt/kafka", "data", "proc/1/fd"):
            (self.root / path).mkdir(parents=True)
        (self.root / "etc/kafka/docker/run").touch()

    def command(self, name, *words):
        return [*UNSHARE, f"--root={self.root}", f"/bin/{name}", *words]

    def run(self, *words, text="", succeeds=True):
        done = subprocess.run(self.command(*words), env=self.variables, input=text, capture_output=True, text=True, timeout=120, check=False)
        assert (done.returncode == 0) == succeeds, f"{' '.join(words)}: exit code {done.returncode}: {done.stderr}"

    def replace(self):
        """Discards what the scripts have left outside the volume."""
        shutil.rmtree(self.root / "opt/kafka")
        os.mkdir(self.root / "opt/kafka")

    def start(self):
        with open(self.root / "log", "w", encoding="utf-8") as log:
            self.process = subprocess.Popen(self.command("mini-broker", "--container"), env=self.variables, stdout=subprocess.PIPE, stderr=log, text=True)
        addresses = re.findall(r"[\d.]+:\d+", self.process.stdout.readline())
        assert addresses, (self.root / "log").read_text()
        self.sasl_address, self.address = addresses
        # Commands find the running broker by its open files.
        (self.root / "proc/1/fd/3").symlink_to("/data/LOCK")

    def close(self):
        if self.process:
            self.process.kill()
            self.process.communicate()
        self.process = None
        (self.root / "proc/1/fd/3").unlink(missing_ok=True)
