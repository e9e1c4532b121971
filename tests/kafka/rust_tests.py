"""The tests of rust-rdkafka and rskafka that need a broker, but no TLS, SASL, proxies or addresses where nobody listens."""

import json
import os
import re
import shutil

import broker
import installs

# For each package the files of its tests, and the tests in them that are left out.
PACKAGES = {
    # All of test_high_producers connects to the port that Kafka has by default, whoever listens there. The timeout of a base producer is only
    # seen where a broker takes more than 100 ms for a topic and a record.
    "rdkafka": (
        "0.39.0",
        ["test_admin", "test_high_consumers", "test_low_consumers", "test_low_producers", "test_metadata", "test_transactions"],
        ["test_event_errors", "test_base_producer_timeout"],
    ),
    "rskafka": (
        "0.6.0",
        ["client", "consumer", "produce_consume", "producer"],
        ["test_client_backoff_terminates", "test_sasl", "test_socks5", "java"],
    ),
}

# Failures that are understood. Another one fails the suite, and so does one of these that passes.
FAILURES = {
    "rdkafka": {
        "test_metadata": "it counts on port 9092",
    },
    "rskafka": {},
}


def rdkafka():
    run("rdkafka")


def rskafka():
    run("rskafka")


def run(package):
    _, files, left_out = PACKAGES[package]
    command = ["nice", "cargo", "test", "--quiet", "--manifest-path", os.path.join(source(package), "Cargo.toml")]
    command += [word for file in files for word in ("--test", file)]
    settings = {"CARGO_TARGET_DIR": os.path.join(installs.place("rust-tests"), "target")}
    installs.install([*command, "--no-run"], **settings)
    # rskafka's tests count on it that nobody creates a topic by asking for it.
    creates = "true" if package == "rdkafka" else "false"
    with broker.Broker(["--config", "num.partitions=3", "--config", f"auto.create.topics.enable={creates}"]) as address:
        settings |= {"KAFKA_HOST": address, "KAFKA_VERSION": "3.8.0"}
        settings |= {"TEST_INTEGRATION": "1", "KAFKA_CONNECT": address, "TEST_BROKER_IMPL": "kafka"}
        skip = [word for test in left_out for word in ("--skip", test)]
        done = installs.finish([*command, "--no-fail-fast", "--", "--test-threads", "2", *skip], seconds=900, **settings)
    passed = sum(map(int, re.findall(r"^test result: .* (\d+) passed", done.stdout, re.MULTILINE)))
    failed = set(re.findall(r"^    (test_\w+)$", done.stdout, re.MULTILINE))
    print(f"{package}: {passed} passed, failed: {sorted(failed)}")
    wrong = sorted(failed ^ FAILURES[package].keys())
    if wrong:
        raise AssertionError(f"other tests failed than FAILURES names: {wrong}: {done.stdout[-3000:]}")
    if not passed or (done.returncode and not failed):
        raise AssertionError(f"exit code {done.returncode}, {passed} tests passed: {(done.stdout + done.stderr)[-600:]}")


def source(package):
    """The directory of a package with its tests, as it was published."""
    directory = os.path.join(installs.place("rust-tests"), package)
    if os.path.exists(directory):
        return directory
    manifest = os.path.join(installs.place("rust-tests/sources"), "Cargo.toml")
    with open(manifest, "w", encoding="utf-8") as file:
        file.write('[package]\nname = "sources"\nedition = "2021"\n[lib]\npath = "Cargo.toml"\n[dependencies]\n')
        file.writelines(f'{name} = "={version}"\n' for name, (version, *_) in PACKAGES.items())
    metadata = json.loads(installs.install(["cargo", "metadata", "--quiet", "--format-version", "1", "--manifest-path", manifest]))
    found = next(one["manifest_path"] for one in metadata["packages"] if one["name"] == package)
    shutil.copytree(os.path.dirname(found), directory, ignore=shutil.ignore_patterns("rust-toolchain.toml"))
    if package == "rskafka":
        # The version in its lock file is refused by newer compilers.
        installs.install(["cargo", "update", "--quiet", "--package", "rsasl", "--precise", "2.3.1"], directory)
    return directory
