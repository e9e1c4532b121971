#!/usr/bin/env python3
"""Writes records.json: records and descriptors as fastavro, protoc and Protobuf for Python encode them.

Needs `pip install fastavro grpcio-tools googleapis-common-protos`.
"""

import base64
import io
import json
import tempfile
from decimal import Decimal
from pathlib import Path

import fastavro
import grpc_tools
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.type import money_pb2
from grpc_tools import protoc

HERE = Path(__file__).parent
ORDER = {
    "id": -(2**63),
    "count": 2**31 - 1,
    "paid": True,
    "weight": 0.5,
    "ratio": -1e300,
    "note": 'é\n"',
    "raw": b"\x00\xff",
    "hash": b"ab",
    "state": "SENT",
    "price": Decimal("-1234.5"),
    "tax": Decimal("-0.125"),
    "tags": {"z": [b"cd", b"ef"], "a": []},
    "either": ("shop.State", "NEW"),
    "next": None,
}
MESSAGES = [
    ("order.proto", "shop.Rule", [0], {"tags": ["x"], "rate": 0.25}),
    ("order.proto", "shop.Order.Line", [4, 2, 0], {"sku": "a", "count": -3}),
    ("order.proto", "shop.Order.Refund", [4, 2, 4], {"cents": "18446744073709551615"}),
    (
        "order.proto",
        "shop.Order",
        [2, 2],
        {
            "id": "-1",
            "lines_by_sku": {"a": {"sku": "é", "count": 1}},
            "note": "",
            "token": "AP8=",
            "sizes": [1, -1],
            "state": "LOST",
            "at": "2026-01-02T03:04:05.250Z",
            "total": {"currency_code": "EUR", "units": "3"},
            "extra": {"@type": "type.googleapis.com/shop.Order.Line", "sku": "b"},
            "free": {"k": [True, None, "v"]},
            "next": {"weight": 1.5},
        },
    ),
    ("legacy.proto", "Legacy", [0], {"id": 0, "item": [{"color": "BLUE"}], "[flag]": True}),
]


def text(data):
    return base64.b64encode(data).decode()


def avro(record):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, json.loads((HERE / "order.avsc").read_text(encoding="utf-8")), record)
    return text(out.getvalue())


def compile_files():
    google = Path(money_pb2.__file__).parents[2]
    includes = [HERE, Path(grpc_tools.__file__).parent / "_proto", google]
    known = [str(path.relative_to(google)) for path in sorted(google.glob("google/type/*.proto"))]
    with tempfile.NamedTemporaryFile() as out:
        flags = [*(f"-I{path}" for path in includes), "--include_imports", f"-o{out.name}"]
        if protoc.main(["protoc", *flags, "order.proto", "legacy.proto", *known]):
            raise SystemExit("protoc failed")
        return descriptor_pb2.FileDescriptorSet.FromString(out.read()).file


def main():
    pool, descriptors = descriptor_pool.DescriptorPool(), {}
    for file in compile_files():
        pool.Add(file)
        if not file.name.startswith("google/protobuf/"):
            if file.name.startswith("google/"):
                file.ClearField("options")
            descriptors[file.name] = text(file.SerializeToString())
    messages = []
    for file, name, path, value in MESSAGES:
        message = message_factory.GetMessageClass(pool.FindMessageTypeByName(name))()
        json_format.ParseDict(value, message, descriptor_pool=pool)
        payload = text(bytes(path) + message.SerializeToString())
        messages.append({"file": file, "message": name, "json": value, "payload": payload})
    outer = {**ORDER, "id": 1, "ratio": float("inf"), "note": None, "price": Decimal("1.28"), "either": 7, "next": ORDER}
    found = {"avro": [avro(ORDER), avro(outer)], "descriptors": descriptors, "messages": messages}
    (HERE / "records.json").write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")


main()
