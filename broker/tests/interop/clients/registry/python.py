"""Write and read records with Confluent's Python serializers. See README.md."""

import base64
import sys
from pathlib import Path

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

FORMATS = {
    "avsc": ("AVRO", "shop.Money", AvroSerializer),
    "json": ("JSON", "money.json", JSONSerializer),
}
action, url = sys.argv[1:]
registry = SchemaRegistryClient({"url": url})


def message_class(number):
    files = descriptor_pb2.FileDescriptorSet.FromString(Path("order.bin").read_bytes()).file
    files[1].message_type[1].name = f"Order{number}"
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"shop.Order{number}"))


def write(extension, context, order):
    if extension == "proto":
        kind = message_class(order["id"])
        return ProtobufSerializer(kind, registry)(kind(**order), context)
    kind, name, serializer = FORMATS[extension]
    money = Schema(Path(f"money.{extension}").read_text(), kind)
    version = registry.register_schema_full_response(name, money).version
    text = Path(f"order.{extension}").read_text().replace("Order", f"Order{order['id']}")
    schema = Schema(text, kind, [SchemaReference(name, name, version)])
    return serializer(schema_registry_client=registry, schema_str=schema)(order, context)


def read(context, data):
    _, extension, number = context.topic.split("-")
    if extension == "proto":
        order = ProtobufDeserializer(message_class(number), None, registry)(data, context)
        return order.id, order.price.cents
    deserializer = AvroDeserializer if extension == "avsc" else JSONDeserializer
    order = deserializer(schema_registry_client=registry, schema_str=None)(data, context)
    return order["id"], order["price"]["cents"]


for line in sys.stdin:
    first, second = line.split()
    if action == "write":
        context = SerializationContext(f"python-{first}-{second}", MessageField.VALUE)
        data = write(first, context, {"id": int(second), "price": {"cents": 7}})
        print(context.topic, base64.b64encode(data).decode(), flush=True)
    else:
        print(*read(SerializationContext(first, MessageField.VALUE), base64.b64decode(second)))
