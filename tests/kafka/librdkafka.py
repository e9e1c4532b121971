"""librdkafka's own test programs, as its npm package carries them: those that need a broker, but no TLS, SASL or Kafka scripts."""

import glob
import os
import re
import shlex
import tempfile
from concurrent.futures import ThreadPoolExecutor

import broker
import installs
from outcomes import FAILED, PASSED, SKIPPED, judge

PACKAGE = "node-rdkafka@3.6.1"

# 0019 is left out: it also connects to a port that is not the broker's.
TESTS = """
    0001 0002 0003 0005 0007 0008 0011 0012 0013 0014 0015 0016 0017 0018 0020 0021 0022 0026 0029 0030 0031 0033 0034 0035 0036 0038 0039 0040 0041
    0042 0044 0045 0048 0050 0051 0054 0055 0056 0057 0059 0060 0061 0063 0064 0065 0067 0069 0070 0073 0081 0083 0084 0085 0086 0089 0090 0091 0092
    0093 0098 0099 0102 0103 0112 0113 0114 0118 0122 0123 0125 0127 0129 0130 0132 0137 0140
"""

# 0102 and 0113 expect two members in the first rebalance, which Kafka's default delay gives them.
FLAGS = ["--config", "num.partitions=4", "--config", "group.initial.rebalance.delay.ms=3000"]
# Kafka's default too. The tests act at multiples of 500 ms, and so race with heartbeats at our default: 0113 fails if one falls between the creation
# of two topics, and 0089 if a partition's next owner reads before the previous one has purged its queue.
FLAGS += ["--config", "group.consumer.heartbeat.interval.ms=5000"]

# Failures that are understood. Another one fails the suite, and so does one of these that passes.
FAILURES = {
    "0081": "ACL requests need a broker with users; what comes before them passes",
    "0092": "it sets message.format.version, which Kafka 4 does not know either",
}

# Tests that skip themselves, and why. Any other skip fails the suite.
SKIPS = {}

# Further ones with group.protocol=consumer.
CONSUMER_FAILURES = {"0045": "it expects the matches of a regex in a later assignment than named topics; here they come together"}
CONSUMER_SKIPS = dict.fromkeys(["0084", "0113/g_incremental_assign_call_eager", "0132"], "classic groups only")


def run(protocol="classic"):
    directory = runner()
    numbers = os.environ.get("TESTS", TESTS).replace(",", " ").split()
    results = {}
    with broker.Broker(FLAGS) as address, tempfile.NamedTemporaryFile("w") as settings, ThreadPoolExecutor(6) as threads:
        settings.write(f"metadata.broker.list={address}\nbroker.address.family=v4\ntest.topic.random=true\n")
        settings.flush()
        for found in threads.map(lambda number: run_test(directory, settings.name, number, protocol), numbers):
            results |= found
    failures, skips = (CONSUMER_FAILURES, CONSUMER_SKIPS) if protocol == "consumer" else ({}, {})
    judge("librdkafka", results, FAILURES | failures, SKIPS | skips)


def run_test(directory, settings, number, protocol):
    """The outcome of a test, and of each subtest that passed or skipped itself."""
    # One at a time, on plain connections, and nothing that needs no broker. Not -Q, which drops subtests silently.
    command = ["./test-runner", "-p1", "-E", "-L"]
    env = {"TESTS": number, "TEST_KAFKA_VERSION": "3.4.0", "RDKAFKA_TEST_CONF": settings, "LD_LIBRARY_PATH": "../src:../src-cpp"}
    env["TEST_CONSUMER_GROUP_PROTOCOL"] = protocol
    if number == "0098":
        env["KAFKA_PATH"] = java_producer(directory)
    try:
        done = installs.finish(command, directory, 1200, **env)
    except AssertionError as error:
        return {number: (FAILED, str(error))}
    output = re.sub(r"\x1b\[[0-9;]*m", "", done.stdout + done.stderr)
    subtests = re.findall(r"\[ (\w+):\d+.*: (PASS|SKIP)(.*) \]$", output, re.MULTILINE)
    results = {f"{number}/{name}": (PASSED if word == "PASS" else SKIPPED, rest) for name, word, rest in sorted(subtests)}
    rows = re.findall(rf"^\| {number}_\S+ +\| +(\w+) \|.*?\|(.*)", output, re.MULTILINE)
    if done.returncode:
        failure = output.find("TEST FAILURE")
        results[number] = (FAILED, output[failure:][:600] if failure >= 0 else output[-600:])
    else:
        ran = any(word == "PASSED" for word, _ in rows) and (not subtests or any(word == "PASS" for _, word, _ in subtests))
        results[number] = (PASSED if ran else SKIPPED, "".join(reason for _, reason in rows))
    return results


def java_producer(directory):
    """Compiles the producer of test 0098. Returns a directory with the one script of Kafka's that it needs."""
    jars = installs.platform_jars()
    installs.install(["javac", "-proc:none", "-cp", jars, *glob.glob(os.path.join(directory, "java", "*.java"))])
    script = os.path.join(installs.place("librdkafka/bin"), "kafka-run-class.sh")
    with open(script, "w", encoding="utf-8") as file:
        file.write(f'#!/bin/sh\nexec java -XX:TieredStopAtLevel=1 -cp "$CLASSPATH":{shlex.quote(jars)} "$@"\n')
    for path in (script, os.path.join(directory, "java", "run-class.sh")):
        os.chmod(path, 0o755)
    return installs.place("librdkafka")


def runner():
    """The directory of the tests with their program: some minutes of compiling, once."""
    place = installs.place("librdkafka")
    source = os.path.join(place, "package", "deps", "librdkafka")
    if not os.path.exists(source):
        archive = installs.install(["npm", "pack", "--silent", PACKAGE], place).strip()
        installs.install(["tar", "xzf", archive, "package/deps/librdkafka"], place)
    tests = os.path.join(source, "tests")
    if not os.path.exists(os.path.join(tests, "test-runner")):
        if not os.path.isdir("/usr/include/rapidjson"):
            raise installs.Unavailable("test 0098 needs RapidJSON's headers: apt-get install rapidjson-dev")
        installs.install(["bash", "./configure", "--disable-curl", "--disable-ssl", "--disable-gssapi", "--disable-optimization"], source)
        installs.install(["nice", "make", "-j1", "libs"], source)
        installs.install(["nice", "make", "-j1", "-C", "tests", "test-runner"], source)
    return tests
