"""Write records with confluent-kafka's serializers, and check how Synod decodes them."""

import importlib
import json
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote, urlsplit

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import (
    DoubleSerializer,
    IntegerSerializer,
    SerializationContext,
)

PROTOS = {
    "money": 'syntax = "proto3"; message Money { int64 cents = 1; }',
    "common": 'syntax = "proto3"; import public "money.proto";',
    "shop": 'syntax = "proto3"; import public "common.proto";',
    "order": """edition = "2023"; import "shop.proto"; import "google/protobuf/any.proto";
        message Order { Money price = 1; google.protobuf.Any extra = 2; repeated int32 n = 3; }""",
}
subjects, lookups = {}, []


class Registry(BaseHTTPRequestHandler):
    """Each subject has one version."""

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        name = self.parts()[1]
        body |= {"id": len(subjects) + 1, "subject": name, "version": 1}
        self.respond(subjects.setdefault(name, body))

    def do_GET(self):
        lookups.append(self.path)
        match self.parts():
            case ["schemas", "ids", number, *rest]:
                found = [it for it in subjects.values() if it["id"] == int(number)]
                self.respond(found if rest else next(iter(found), None))
            case [_, name, *_]:
                self.respond(subjects.get(name))

    def parts(self):
        return [unquote(it) for it in urlsplit(self.path).path.split("/")[1:]]

    def respond(self, body):
        self.send_response_only(200 if body else 404)
        self.end_headers()
        self.wfile.write(json.dumps(body or {"error_code": 40401, "message": ""}).encode())


server = ThreadingHTTPServer(("127.0.0.1", 0), Registry)
threading.Thread(target=server.serve_forever, daemon=True).start()
url = f"http://127.0.0.1:{server.server_port}"
registry = SchemaRegistryClient({"url": url})
producer = Producer({"bootstrap.servers": sys.argv[1]})


def decoded(topic, serializer, items, *flags):
    for item in items:
        producer.produce(
            topic, key=serializer(item, SerializationContext(topic, "key")), partition=0
        )
    assert producer.flush(60) == 0
    line = ["synod", "consume", topic, "-eJ", "-b", sys.argv[1], "--schema-registry", url, *flags]
    result = subprocess.run(line, capture_output=True, check=True)
    assert not result.stderr, result.stderr
    return [json.loads(it)["key"] for it in result.stdout.splitlines()]


fields = [{"name": "größe", "type": "int", "doc": None}]
schema = {"type": "record", "name": "Key$", "namespace": "shop-db.public.orders", "fields": fields}
# This key has eight bytes, like the integers below.
avro = AvroSerializer(registry, json.dumps(schema))
assert decoded("avro", avro, [{"größe": 10000}]) == ['{"größe":10000}']
[text] = decoded("json", JSONSerializer('{"title": "T"}', registry), [{"a": "ü"}])
assert json.loads(text) == {"a": "ü"}

for name, source in PROTOS.items():
    Path(f"{name}.proto").write_text(source)
protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=."]
subprocess.run([*protoc, *(f"{it}.proto" for it in PROTOS)], check=True)
sys.path.append(".")
order = importlib.import_module("order_pb2").Order(price={"cents": 5}, n=[1, 2])
order.extra.Pack(order.price)
[text] = decoded("protobuf", ProtobufSerializer(type(order), registry), [order])
extra = {"@type": "type.googleapis.com/Money", "cents": 5}
assert json.loads(text) == {"price": {"cents": 5}, "extra": extra, "n": [1, 2]}, text

# The first number has exactly the bytes of the Avro key.
lookups.clear()
numbers = [0x01A09C01 + (it << 24) for it in range(200)]
keys = decoded("long", lambda it, _: it.to_bytes(8, "big"), numbers)
assert all("base64" in it for it in keys) and len(lookups) < 10, (keys, lookups)
assert decoded("long", None, [], "--key-decoder=integer") == list(map(str, numbers))
assert decoded("int", IntegerSerializer(), [-7], "--key-decoder=integer") == ["-7"]
assert decoded("int", None, [], "--key-decoder=hex") == ["fffffff9"]
assert decoded("double", DoubleSerializer(), [0.1], "--key-decoder=float") == ["0.1"]
