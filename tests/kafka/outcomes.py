"""Judges another project's test suite by what really ran: a test that skips itself, or is missing from the output, has not passed."""

from collections import Counter

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"


def judge(suite, results, failures, skips):
    """`results` maps each test to its outcome and details; `failures` and `skips` map the expected ones to their reasons."""
    counts = Counter(outcome for outcome, _ in results.values())
    print(f"{suite} ran {counts[PASSED] + counts[FAILED]} tests: {counts[PASSED]} passed, {counts[FAILED]} failed; {counts[SKIPPED]} did not run")
    wrong = [] if counts[PASSED] else ["no test passed"]
    for test, (outcome, details) in sorted(results.items()):
        expected = FAILED if test in failures else SKIPPED if test in skips else PASSED
        if outcome != expected:
            wrong.append(f"{test}: {outcome}, expected {expected}: {details}")
    if wrong:
        raise AssertionError("\n" + "\n".join(wrong))
