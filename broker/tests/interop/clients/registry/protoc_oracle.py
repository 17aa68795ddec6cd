"""Register real .proto files, and check that protoc compiles Synod's texts to the same."""

import json
import subprocess
import sys
from pathlib import Path

import grpc_tools
from google.protobuf import descriptor_pb2
from grpc_tools import protoc

PACKAGES = Path(grpc_tools.__file__).parent.parent
WELL_KNOWN = PACKAGES / "grpc_tools" / "_proto"
OLD_SYNTAX = r"""
syntax = "proto2";
package old;
import "google/api/field_behavior.proto";
option optimize_for = CODE_SIZE;
message A {
  required bytes b = 1 [default = "\001\377\"", deprecated = true];
  optional string s = 2 [default = "é\n\\", (google.api.field_behavior) = REQUIRED];
  optional double d = 3 [default = -inf];
  repeated group G = 4 { optional E e = 5 [default = TWO]; }
  message After {}
  oneof o { int32 x = 6 [json_name = "X"]; group H = 7 {} }
  repeated sint64 packed = 8 [packed = true];
  extensions 100 to max;
  enum E { option allow_alias = true; TWO = 2; ONE = 1; UNO = 1; reserved -5 to -1, 9 to max; }
}
extend A { optional A.After more = 100; }
service S { rpc Call(stream A) returns (A) { option deprecated = true; } }
"""


def compiled(root, name):
    roots = [f"-I{path}" for path in (root, PACKAGES, WELL_KNOWN)]
    assert protoc.main(["protoc", *roots, "--descriptor_set_out=set.bin", name]) == 0, name
    file = descriptor_pb2.FileDescriptorSet.FromString(Path("set.bin").read_bytes()).file[0]
    return file


def synod(*words):
    command = ["synod", "schema", *words, "--json", "--brokers", sys.argv[1]]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


Path("own").mkdir()
Path("own/old.proto").write_text(OLD_SYNTAX)
files = [(PACKAGES, path) for path in sorted(PACKAGES.glob("google/**/*.proto"))]
files += [(WELL_KNOWN, WELL_KNOWN / "google/protobuf/struct.proto")]
files += [(Path("own"), Path("own/old.proto"))]
for root, path in files:
    name = str(path.relative_to(root))
    text = synod("register", name, str(path), "-I", str(PACKAGES))["schema"]
    printed = Path("printed", name)
    printed.parent.mkdir(parents=True, exist_ok=True)
    printed.write_text(text)
    assert compiled("printed", name) == compiled(root, name), text
    printed.unlink()
print(len(files))
