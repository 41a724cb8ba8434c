"""Checks that each example in the two OpenAPI documents satisfies the schema beside it."""

import json
import sys
from pathlib import Path

import jsonschema_rs

REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference"


def bodies_with_examples(document):
    for path, operations in document["paths"].items():
        for operation in operations.values():
            for message in [operation.get("requestBody", {}), *operation["responses"].values()]:
                body = message.get("content", {}).get("application/json", {})
                if "example" in body:
                    yield path, body


def errors(name):
    document = json.loads((REFERENCE / name).read_bytes())
    bodies = list(bodies_with_examples(document))
    if not bodies:
        yield f"{name} has no examples"
    for path, body in bodies:
        schema = body["schema"] | {"components": document["components"]}
        for error in jsonschema_rs.iter_errors(schema, body["example"]):
            yield f"{name}: the example of {path}, at {error.instance_path}: {error.message}"


if __name__ == "__main__":
    sys.exit("\n".join([*errors("openapi.json"), *errors("gateway-openapi.json")]) or None)
