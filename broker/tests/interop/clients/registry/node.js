// Writes and reads records with Confluent's Node serializers, or kafkajs' client. See README.md.
const fs = require("node:fs");
const readline = require("node:readline");

const [client, action, url] = process.argv.slice(2);
const TYPES = { avsc: "AVRO", proto: "PROTOBUF", json: "JSON" };
const NAMES = { avsc: "shop.Money", proto: "money.proto", json: "money.json" };

const file = (name, extension) => fs.readFileSync(`${name}.${extension}`, "utf8");
const orderText = (extension, number) =>
  file("order", extension).replaceAll("Order", `Order${number}`);
const references = (extension, version) => [
  { name: NAMES[extension], subject: NAMES[extension], version },
];

function confluent() {
  const sr = require("@confluentinc/schemaregistry");
  const buf = require("@bufbuild/protobuf");
  const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
  const registry = new sr.SchemaRegistryClient({ baseURLs: [url] });
  const value = sr.SerdeType.VALUE;
  const readers = {
    avsc: new sr.AvroDeserializer(registry, value, {}),
    proto: new sr.ProtobufDeserializer(registry, value, {}),
    json: new sr.JsonDeserializer(registry, value, { validate: true }),
  };
  async function write(extension, topic, order) {
    if (extension === "proto") {
      const set = buf.fromBinary(FileDescriptorSetSchema, fs.readFileSync("order.bin"));
      set.file[1].messageType[1].name = `Order${order.id}`;
      const type = buf.createFileRegistry(set).getMessage(`shop.Order${order.id}`);
      const config = { autoRegisterSchemas: true, registry: buf.createMutableRegistry(type) };
      const serializer = new sr.ProtobufSerializer(registry, value, config);
      return serializer.serialize(topic, buf.create(type, order));
    }
    const schemaType = TYPES[extension];
    const money = { schemaType, schema: file("money", extension) };
    const { version } = await registry.registerFullResponse(NAMES[extension], money);
    const schema = orderText(extension, order.id);
    const info = { schemaType, schema, references: references(extension, version) };
    await registry.register(`${topic}-value`, info);
    const Serializer = extension === "avsc" ? sr.AvroSerializer : sr.JsonSerializer;
    return new Serializer(registry, value, { useLatestVersion: true }).serialize(topic, order);
  }
  return { write, read: (extension, topic, bytes) => readers[extension].deserialize(topic, bytes) };
}

function kafkajs() {
  const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
  // It neither reads nor writes the indexes of a Protobuf message, so it is told the name.
  const open = (number) =>
    new SchemaRegistry({ host: url }, { PROTOBUF: { messageName: `Order${number}` } });
  async function write(extension, topic, order) {
    const registry = open(order.id);
    const type = TYPES[extension];
    const money = { type, schema: file("money", extension) };
    const options = { subject: NAMES[extension] };
    await new SchemaRegistry({ host: url }).register(money, options);
    const schema = orderText(extension, order.id);
    const info = { type, schema, references: references(extension, 1) };
    const { id } = await registry.register(info, { subject: `${topic}-value` });
    return registry.encode(id, order);
  }
  return { write, read: (_, topic, bytes) => open(topic.split("-")[2]).decode(bytes) };
}

async function main() {
  const { write, read } = { confluent, kafkajs }[client]();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [first, second] = line.split(" ");
    if (action === "write") {
      const topic = `${client}-${first}-${second}`;
      const bytes = await write(first, topic, { id: Number(second), price: { cents: 7 } });
      console.log(topic, bytes.toString("base64"));
    } else {
      const order = await read(first.split("-")[1], first, Buffer.from(second, "base64"));
      console.log(`${order.id} ${order.price.cents}`);
    }
  }
}

main().then(() => process.exit(0));
