"""The tests of franz-go's client that need a broker, but no SASL."""

import os
import re

import broker
import installs
from outcomes import FAILED, PASSED, SKIPPED, judge

PACKAGE = "github.com/twmb/franz-go/pkg/kgo"

TESTS = """
    ConsumeTopicRetrieval ConsumeRegex DirectPartitionPurge AddRemovePartitions Pooling GroupSimple HookPollStart Ping
    ConsumeMaxDecompressBatchBytes GroupETL TxnEtl UnknownGroupOffsetFetchPinned Client_Produce Client_ProduceLargeMessages
    PauseIssue489 PauseIssueOct2023 IssueFetchLargerThanBrokerMaxReadBytes
    Issue325 Issue337 Issue434 Issue523 Issue648 Issue769 Issue810 Issue831 Issue865 Issue1034
    848RegexBrokerResolves ConsumeRegexShareSkipsInternal ShareGroup ShareGroupETL ShareGroupAckOnClose ShareGroupOffsetsAdmin
"""

# Tests that skip themselves, and why. Any other skip fails the suite.
SKIPS = {}


def run():
    program = os.path.join(installs.place("go"), "kgo.test")
    if not os.path.exists(program):
        installs.install(["nice", "go", "test", "-p", "1", "-mod=mod", "-c", "-o", program, PACKAGE], os.path.join(installs.HERE, "clients", "go"))
    with broker.Broker() as address:
        settings = {"KGO_SEEDS": address, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "10000", "KGO_LOG_LEVEL": "none"}
        names = os.environ.get("TESTS", TESTS).replace(",", " ").split()
        command = [program, "-test.run", f"^Test({'|'.join(names)})$", "-test.v", "-test.parallel", "2", "-test.timeout", "19m"]
        done = installs.finish(command, installs.TARGET, 1200, **settings)
    results = {name: (SKIPPED, f"not in the output {done.stderr[:200]}") for name in names}
    for word, name in re.findall(r"--- (PASS|FAIL|SKIP): Test(\S+)", done.stdout):
        logged = re.findall(rf"^=== \w+ +Test{re.escape(name)}\n((?: .*\n)+)", done.stdout, re.MULTILINE)
        results[name] = ({"PASS": PASSED, "FAIL": FAILED, "SKIP": SKIPPED}[word], "".join(logged)[-400:])
    judge("franz-go", results, {}, SKIPS)
    if done.returncode:
        raise AssertionError(f"exit code {done.returncode}: {done.stderr[-600:]}")
