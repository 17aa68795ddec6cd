"""Read values and schemas as JSON, and print for each schema which values jsonschema accepts."""

import json
import sys

import jsonschema

work = json.load(sys.stdin)
for schema in work["schemas"]:
    kind = jsonschema.validators.validator_for(schema, jsonschema.Draft7Validator)
    validator = kind(schema)
    print("".join(str(int(validator.is_valid(value))) for value in work["values"]))
