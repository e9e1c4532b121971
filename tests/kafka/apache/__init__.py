"""Apache Kafka's integration tests for its clients and Streams, unchanged, from their test jars.

The Java classes here precede the jars on the class path, and start this broker in place of Kafka.
expected.toml gives the reason for each test that fails or is not run.
TESTS=Class,Class.method selects tests, and WORKERS sets the number of JVMs.
"""

import contextlib
import os
import queue
import re
import shutil
import signal
import subprocess
import tempfile
import threading
import tomllib
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import broker
import installs
from outcomes import FAILED, PASSED, SKIPPED, judge

HERE = Path(__file__).parent
EXPECTED = tomllib.loads((HERE / "expected.toml").read_text())
REFERENCE = Path(broker.ROOT, "docs/reference/clients.md")

# The tests mostly wait, so there are more JVMs than cores, and optimizing does not pay.
WORKERS = int(os.environ.get("WORKERS", "10"))
JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:ReservedCodeCacheSize=128m", "-Xmx1g"]
CLASS_SECONDS_MAX = 1800
REPEATS_MAX = 10
# It is small, but waits for seven minutes.
SLOWEST = "HighAvailabilityTaskAssignorIntegrationTest"


def run():
    jars = installs.integration_test_jars()
    classes = find_classes(Path(jars).parent)
    selection = os.environ.get("TESTS")
    directory = Path(tempfile.mkdtemp(prefix="mini-broker-apache-"))
    print(f"the logs are in {directory}, and stay there after a failure", flush=True)
    command = compile_worker(jars, directory)
    jobs = make_jobs(selection.split(",") if selection else classes, classes)
    results = run_jobs(jobs, command, directory, WORKERS)
    repeat_surprises(results, lambda tests: run_jobs(make_jobs(tests, classes), command, directory, 1))
    failures = [test for test, result in results.items() if expected_outcome(test, *result) == FAILED]
    judge("Apache Kafka", results, failures, [test for test in results if listed("not_run", test)])
    if not selection:
        check_complete(results)
    shutil.rmtree(directory)


def pattern(tests):
    """A regular expression for Python and Java. A name covers all arguments, and `*` stands for any text."""
    return "|".join(re.escape(test).replace(r"\*", ".*") + r"(\(.*)?" for test in tests)


def listed(kind, test):
    return next((entry for entry in EXPECTED[kind] if re.fullmatch(pattern(entry["tests"]), test)), None)


def find_classes(libs):
    """Maps simple names to full ones. Large classes come first, so that the workers end together."""
    files = []
    for jar in libs.glob("*-integration-tests-*.jar"):
        with zipfile.ZipFile(jar) as archive:
            files += [file for file in archive.infolist() if re.fullmatch(r"[\w/]+Test(ImplicitSerdes)?\.class", file.filename)]
    files.sort(key=lambda file: (SLOWEST not in file.filename, -file.file_size))
    paths = [Path(file.filename).with_suffix("") for file in files]
    return {path.name: ".".join(path.parts) for path in paths if path.name not in EXPECTED["without_broker"]}


def make_jobs(tests, classes):
    """One line of a worker's input for each class."""
    methods = {}
    for test in tests:
        name, _, method = test.partition(".")
        if name not in classes:
            raise AssertionError(f"there is no class {name!r}; there are {', '.join(sorted(classes))}")
        methods.setdefault(classes[name], []).append(method or "*")
    return [f"{name} {pattern(selected)}" for name, selected in methods.items()]


def compile_worker(jars, directory):
    """Returns the arguments of `java` that start a worker."""
    classes = directory / "classes"
    services = classes / "META-INF/services"
    services.mkdir(parents=True)
    (services / "org.junit.jupiter.api.extension.Extension").write_text("minibroker.Worker\n")
    flags = [f"-J{flag}" for flag in JVM_FLAGS]
    installs.call(["javac", *flags, "-proc:none", "-cp", jars, "-d", classes, *HERE.glob("*.java")])
    not_run = pattern(test for entry in EXPECTED["not_run"] for test in entry["tests"])
    return [
        *JVM_FLAGS,
        f"-Dbroker={os.path.abspath(broker.Broker().program)}",
        f"-Dnot.run={not_run}",
        f"-Dlog4j2.configurationFile={HERE / 'log4j2.properties'}",
        f"--class-path={classes}:{jars}",
        "minibroker.Worker",
    ]


def kill(worker):
    """Also ends its brokers."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(worker.pid, signal.SIGKILL)


@contextlib.contextmanager
def start_worker(command, directory):
    own = tempfile.mkdtemp(prefix="worker-", dir=directory)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    java = ["java", f"-Djava.io.tmpdir={own}", *command]
    with open(f"{own}.log", "wb") as log, subprocess.Popen(java, cwd=own, stderr=log, process_group=0, **pipes) as worker:
        try:
            yield worker
        finally:
            kill(worker)


def run_class(worker, job):
    results = {}
    watchdog = threading.Timer(CLASS_SECONDS_MAX, kill, [worker])
    watchdog.start()
    try:
        print(job, file=worker.stdin, flush=True)
        while (line := worker.stdout.readline()) != "\n":
            if not line:
                raise AssertionError(f"{job}: the JVM ended, or took more than {CLASS_SECONDS_MAX} s")
            outcome, name, details = line.rstrip("\n").split("\t")
            # A method can run with several broker settings.
            test, number = name, 1
            while test in results:
                number += 1
                test = f"{name}({number})"
            results[test] = outcome, details[:1000]
    finally:
        watchdog.cancel()
    return results


def run_jobs(jobs, command, directory, count):
    """Maps each test to its outcome and details."""
    idle = queue.SimpleQueue()

    def run_job(job):
        worker = idle.get()
        try:
            results = run_class(worker, job)
        finally:
            idle.put(worker)
        with open(directory / "results", "a", encoding="utf-8") as file:
            file.write("".join(f"{outcome}\t{test}\t{details}\n" for test, (outcome, details) in results.items()))
        return results

    with ThreadPoolExecutor(count) as pool, contextlib.ExitStack() as workers:
        for _ in jobs[:count]:
            idle.put(workers.enter_context(start_worker(command, directory)))
        return {test: result for results in pool.map(run_job, jobs) for test, result in results.items()}


def expected_outcome(test, outcome, details):
    """A listed test may fail only with its listed error."""
    if listed("not_run", test):
        return SKIPPED
    entry = listed("fails", test)
    return FAILED if entry and (outcome != FAILED or re.search(entry["error"], details)) else PASSED


def repeat_surprises(results, run_alone):
    """Kafka's tests have time limits that a busy machine can miss, so a few get one more run, alone."""
    failed = [test for test, (outcome, _) in results.items() if outcome == FAILED and "." in test]
    surprises = [test for test in failed if expected_outcome(test, *results[test]) != FAILED]
    if len(surprises) > REPEATS_MAX:
        return
    for test in surprises:
        print(f"repeating {test} after: {results[test][1]}", flush=True)
    repeated = run_alone([test.partition("(")[0] for test in surprises])
    results.update({test: repeated[test] for test in surprises if test in repeated})


def check_complete(results):
    """Notices tests that have vanished, and keeps the list and the manual true."""
    names = [name for entry in EXPECTED["fails"] + EXPECTED["not_run"] for name in entry["tests"]]
    unused = [name for name in names if not any(map(re.compile(pattern([name])).fullmatch, results))]
    if unused:
        raise AssertionError(f"expected.toml lists tests that do not exist: {', '.join(unused)}")
    claim = f"{sum(outcome == PASSED for outcome, _ in results.values())} pass"
    if claim not in REFERENCE.read_text():
        raise AssertionError(f"{REFERENCE} does not say that {claim}")
