"""Intended differences. Each key is the first cell of a row in docs/kafka.md; its patterns match the start of a line of `compare.differences`."""

KNOWN = {}
