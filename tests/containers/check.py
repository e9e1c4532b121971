"""The checks of tests/containers/run, which provides the engine and the image."""

import contextlib
import pathlib
import shutil
import subprocess
import sys
import tempfile

from confluent_kafka import Consumer, Producer, TopicPartition

HERE = pathlib.Path(__file__).parent
DOCS = HERE.parents[1] / "docs"
TOOLS = pathlib.Path(sys.argv[1])


def read(address, topic, partition, count):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "check"})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(topic, partition, 0)])
        return [message.value() for message in consumer.consume(count, timeout=60)]


def exchange_a_record(address):
    producer = Producer({"bootstrap.servers": address})
    producer.produce("greetings", b"hello", partition=0)
    assert producer.flush(60) == 0, address
    assert read(address, "greetings", 0, 1) == [b"hello"]


def with_program(*command):
    """The program prints the address of its container, and stops that when stdin ends."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        exchange_a_record(next(line.split()[1] for line in program.stdout if line.startswith("bootstrap ")))
        program.communicate()
    assert program.returncode == 0


def compose():
    for file in sorted(HERE.glob("compose/*.yml")):
        command = [next(TOOLS.glob("compose/**/docker-compose")), "--progress", "quiet", "--project-name", file.stem, "--file", file]
        # The second round has new containers and the first one's volume.
        for count in (1, 2):
            subprocess.run([*command, "up", "--detach", "--pull", "never"], check=True, timeout=300)
            assert read("127.0.0.1:19092", "orders", 2, count) == [b"from the app"] * count, file
            if file.stem == "bitnami":
                secure = [*command, "exec", "-T", "broker", "mini-broker", "secure", "--data-dir", "/data" if count == 1 else "data", "--out", "/tmp/admin"]
                ended = subprocess.run(secure, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL, timeout=300)
                assert ended.returncode == 1 and "give --data-dir /bitnami/kafka/data" in ended.stderr, ended
            subprocess.run([*command, "down"], check=True, timeout=300)
        print(f"{file.name}: ok", flush=True)


def podman(*words):
    return subprocess.run(["podman", *words], check=True, stdout=subprocess.PIPE, text=True, timeout=300).stdout.strip()


@contextlib.contextmanager
def broker(*options):
    with subprocess.Popen(["podman", "run", "--rm", "--name", "ports", *options, "mini-broker"], stdout=subprocess.PIPE, text=True) as container:
        assert "ready on" in container.stdout.readline(), options
        try:
            yield
        finally:
            podman("kill", "--signal", "TERM", "ports")


def advertised(address):
    (node,) = Producer({"bootstrap.servers": address}).list_topics(timeout=60).brokers.values()
    return f"{node.host}:{node.port}"


def ports():
    """Clients on the host reach a broker without advertised listeners, which runs as any of the users of Kafka's images."""
    with broker("--publish", "19092:9092", "--user", "root"):
        exchange_a_record("127.0.0.1:19092")
    variables = ("--env", "KAFKA_ADVERTISED_HOST_NAME=localhost", "--env", "KAFKA_ADVERTISED_PORT=19093")
    with broker("--publish", "19093:9092", "--user", "1001", "--volume", "ports:/bitnami/kafka", *variables):
        assert advertised("127.0.0.1:19093") == "localhost:19093"
        address = podman("inspect", "--format", "{{.NetworkSettings.IPAddress}}:9092", "ports")
        assert podman("run", "--rm", "mini-broker", "kafka-broker-api-versions", "--bootstrap-server", address).startswith(address)
    if not pathlib.Path("/dev/net/tun").exists():
        print("slirp4netns: NOT TESTED, because this machine has no /dev/net/tun", flush=True)
        return
    with broker("--publish", "9092:9092", "--user", "appuser", "--network", "slirp4netns"):
        exchange_a_record("127.0.0.1:9092")


def pod_of(stateful_set: dict) -> dict:
    """Does what podman leaves to a cluster: names the pod, claims its volume, and fills in its namespace."""
    spec = stateful_set["spec"]["template"]["spec"]
    spec["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data-mini-broker-0"}})
    spec["hostAliases"] = [{"ip": "127.0.0.1", "hostnames": ["mini-broker", "mini-broker.default.svc"]}]
    (container,) = spec["containers"]
    container["env"] = [{**item, "value": item["value"].replace("$(POD_NAMESPACE)", "default")} for item in container["env"] if "value" in item]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "mini-broker-0"}, "spec": spec}


def kubernetes() -> None:
    import kubernetes_validate
    import yaml

    service, stateful_set = yaml.safe_load_all((DOCS / "deploy/kubernetes.yml").read_text())
    for resource in (service, stateful_set):
        kubernetes_validate.validate(resource, "1.34", strict=True)
    shell = ("exec", "mini-broker-0-broker", "sh", "-ec")
    with tempfile.NamedTemporaryFile("w") as file:
        pod = pod_of(stateful_set)
        yaml.safe_dump(pod, file)
        # The second round has a new pod and the first one's volume.
        for count in (1, 2):
            podman("kube", "play", file.name)
            podman(*shell, "cub kafka-ready -b mini-broker:9092 1 120; echo first | mini-broker produce orders")
            assert podman(*shell, "mini-broker consume orders").split() == ["first"] * count
            assert podman(*shell, "kafka-broker-api-versions --bootstrap-server mini-broker:9092").startswith("mini-broker.default.svc:9092")
            podman("kube", "down", file.name)
    outside_clients(pod)


def outside_clients(pod: dict) -> None:
    """Follows the guide. A host port stands in for the NodePort, and localhost for the node."""
    import kubernetes_validate
    import yaml

    guide = (DOCS / "guides/kubernetes.md").read_text().replace("$(POD_NAMESPACE)", "default").replace("node.example.com", "localhost")
    variables, service = (yaml.safe_load(block) for block in guide.split("\n\n") if block.startswith("    ") and "30094" in block)
    kubernetes_validate.validate(service, "1.34", strict=True)
    (container,) = pod["spec"]["containers"]
    container["env"] = [item for item in container["env"] if item["name"] != "KAFKA_ADVERTISED_HOST_NAME"] + variables
    container["ports"] += [{"containerPort": port["port"], "hostPort": port["nodePort"]} for port in service["spec"]["ports"]]
    with tempfile.TemporaryDirectory() as directory:
        file, settings = pathlib.Path(directory, "pod.yml"), pathlib.Path(directory, "admin/client.conf")
        file.write_text(yaml.safe_dump(pod))
        podman("kube", "play", file)
        secure = "mini-broker secure --data-dir /data/broker --out /tmp/admin --host mini-broker.default.svc --host localhost"
        podman("exec", "mini-broker-0-broker", "sh", "-ec", f"cub kafka-ready -b mini-broker:9092 1 120; {secure}")
        subprocess.run("podman exec mini-broker-0-broker tar -C /tmp -cf - admin | tar -xf -", shell=True, check=True, cwd=directory, timeout=300)
        assert settings.stat().st_mode & 0o777 == 0o600
        login = dict(line.split("=", 1) for line in settings.read_text().splitlines() if line.startswith(("sasl.", "security.")))
        producer = Producer({**login, "bootstrap.servers": "localhost:30094", "ssl.ca.location": f"{directory}/admin/ca.pem"})
        assert [(it.host, it.port) for it in producer.list_topics(timeout=60).brokers.values()] == [("localhost", 30094)]
        del producer
        podman("kube", "down", file)


def systemd() -> None:
    program = podman("image", "mount", "mini-broker") + "/bin/mini-broker"
    files = {program: "mini-broker", DOCS: "docs", HERE / "systemd": "test"}
    volumes = [f"--volume={source}:/release/{name}:ro" for source, name in files.items()]
    network = ("--network=none", "--add-host=broker.example.com:127.0.0.1")
    # The unit's sandbox needs mounts, and PrivateUsers needs to see the processes that ProtectProc hides. FUSE stands in for a dead NAS.
    rights = ("--cap-add=SYS_ADMIN,SYS_PTRACE", "--device=/dev/fuse")
    podman("run", "--detach", "--name=server", *rights, *network, *volumes, "--rootfs", f"{TOOLS}/debian:O", "/sbin/init")
    try:
        podman("exec", "server", "sh", "-c", "until systemctl is-active --quiet multi-user.target; do sleep 0.2; done")
        subprocess.run(["podman", "exec", "--workdir=/release", "server", "./test"], check=True, timeout=900)
    finally:
        podman("rm", "--force", "server")


def python():
    from testcontainers.kafka import KafkaContainer

    class Container(KafkaContainer):
        def create_file(self, content: bytes, path: str) -> None:
            """The container runs its start script as soon as that exists, but podman makes a copied file readable only after writing it."""
            super().create_file(content, f"{path}.partial")
            podman("exec", "--user", "root", self.get_wrapped_container().id, "mv", f"{path}.partial", path)

    for container in (Container("mini-broker:8.0.0"), Container("mini-broker:8.0.0").with_kraft()):
        with container:
            exchange_a_record(container.get_bootstrap_server())


def node():
    with_program("node", shutil.copy(HERE / "node/main.mjs", TOOLS / "node"))


def java():
    with_program("java", "-XX:TieredStopAtLevel=1", "-cp", f"{TOOLS}/java/*", HERE / "java/Main.java")


def go():
    with_program(TOOLS / "go/main")


for name in sys.argv[2:]:
    {check.__name__: check for check in (compose, ports, kubernetes, systemd, python, node, java, go)}[name]()
    print(f"{name}: ok", flush=True)
