"""A real S3 server on loopback: SeaweedFS, with dummy keys."""

import contextlib
import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / "target" / "tools" / "s3"
PACKAGES = ("seaweedfs=4.18", "rclone=1.73.3")
PROGRAMS = TOOLS / "-".join(PACKAGES).replace("=", "-") / "bin"
BUCKET, ACCESS_KEY, SECRET_KEY, REGION = "backups", "dummy-access-key", "dummy/secret+key", "us-east-1"
PARTS = ("master", "volume", "filer", "s3")
PORT_FLAGS = [f"{part}.port{kind}" for part in PARTS for kind in ("", ".grpc")] + ["s3.port.https"]


class Unavailable(Exception):
    """This machine lacks something that a test needs."""


def install(directory: Path, *commands: list[str | Path]) -> None:
    """Runs the commands, unless they have already filled the directory."""
    if (directory / "installed").exists():
        return
    for command in commands:
        try:
            subprocess.run(command, check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise Unavailable(f"{directory.name} cannot be installed: {error}") from error
    (directory / "installed").touch()


def wait_for(what: str, condition: Callable[[], object], seconds: float = 180) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds:g} s for {what}"
        time.sleep(0.2)


def variables(endpoint: str) -> dict[str, str]:
    """The whole environment of a broker. It inherits nothing, so it can find no real keys, role or proxy."""
    return {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": REGION}


class Store:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        # SeaweedFS cannot listen on port 0.
        with contextlib.ExitStack() as held:
            self.ports = {flag: held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for flag in PORT_FLAGS}
        self.port = self.ports["s3.port"]
        self.http = f"http://127.0.0.1:{self.port}"
        self.https = f"https://127.0.0.1:{self.ports['s3.port.https']}"
        self.ca = directory / "ca.pem"

    def rclone(self, *arguments: str | Path) -> str:
        """Runs rclone, which knows this server as `store:`."""
        remote = {"TYPE": "s3", "PROVIDER": "SeaweedFS", "ENDPOINT": self.http, "ACCESS_KEY_ID": ACCESS_KEY, "SECRET_ACCESS_KEY": SECRET_KEY}
        env = {f"RCLONE_CONFIG_STORE_{name}": value for name, value in remote.items()} | {"HOME": str(self.directory)}
        return subprocess.check_output([PROGRAMS / "rclone", "--quiet", *arguments], env=env, text=True)

    def write_credentials(self, is_public: bool) -> None:
        identity = {"name": "test", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}], "actions": ["Admin"]}
        others = [{"name": "anonymous", "actions": ["Read", "Write", "List"]}] if is_public else []
        (self.directory / "keys.json").write_text(json.dumps({"identities": [identity, *others]}))
        signed = "-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        for name, flags in (("ca", ""), ("server", signed)):
            command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem {flags}"
            subprocess.run(command.split(), cwd=self.directory, check=True, capture_output=True)

    def command(self) -> list[str | Path]:
        flags = """
            -dir=. -ip=127.0.0.1 -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=1024 -volume.max=200
            -filer.localSocket=filer.sock -s3 -s3.localSocket=s3.sock -s3.port.iceberg=0
            -s3.config=keys.json -s3.cert.file=server.pem -s3.key.file=server.key
        """
        return [PROGRAMS / "weed", "server", *flags.split(), *(f"-{flag}={port}" for flag, port in self.ports.items())]


@contextlib.contextmanager
def seaweedfs(directory: Path, is_public: bool = False) -> Iterator[Store]:
    """Installs and starts the server, and creates the bucket."""
    install(PROGRAMS.parent, ["micromamba", "create", "--yes", "--quiet", "--prefix", PROGRAMS.parent, "--channel", "conda-forge", *PACKAGES])
    directory.mkdir()
    store, log_path = Store(directory), directory / "log"
    store.write_credentials(is_public)
    with log_path.open("w") as log:
        process = subprocess.Popen(store.command(), cwd=directory, env={"HOME": str(directory)}, stdout=log, stderr=log)

    def is_listening() -> bool:
        assert process.poll() is None, f"SeaweedFS ended:\n{log_path.read_text()[-2000:]}"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", store.port)) == 0

    try:
        wait_for("SeaweedFS", is_listening)
        # The first uploads also allocate the bucket's volumes. Even the second can take 13 seconds.
        for number in range(4):
            store.rclone("copy", store.ca, f"store:{BUCKET}/first/{number}")
        yield store
    finally:
        process.kill()
        process.wait()
        # No flag moves these sockets.
        for part in PARTS:
            Path(f"/tmp/seaweedfs-{part}-grpc-{store.ports[f'{part}.port.grpc']}.sock").unlink(missing_ok=True)
