"""Goal: the OpenAPI document describes what the gateway really takes and sends."""

import json
import re

import jsonschema
import pytest
from harness import ROOT
from paid import job_of, on_every_route


@pytest.fixture(scope="module")
def document(gateway):
    return gateway.http.get("/openapi.json").raise_for_status().json()


def operation_of(document, request):
    paths = document["paths"]
    # As in OpenAPI, a path without parameters comes first.
    (item,) = [paths[request.url.path]] if request.url.path in paths else (
        item for path, item in paths.items() if re.fullmatch(re.sub("{.*?}", "[^/:]+", path), request.url.path)
    )
    return item[request.method.lower()]


def validate(document, described, body):
    schema = described["content"]["application/json"]["schema"]
    jsonschema.validate(json.loads(body), schema | {"components": document["components"]})


def check(document, response, status):
    assert response.status_code == status, response.text
    described = operation_of(document, response.request)["responses"]["200" if status == 200 else "default"]
    kind = response.headers["content-type"].split(";")[0]
    assert kind in described["content"]
    # An answer has these only if it is an earlier one, has warnings, or was stored against its wish.
    promised = set(described.get("headers", [])) - {"x-palisade-earlier", "x-palisade-warnings", "x-palisade-store"}
    assert all(name in response.headers for name in promised)
    if kind == "application/json":
        validate(document, described, response.content)


def test_the_book_has_the_served_document(document):
    assert document == json.loads((ROOT / "docs/reference/gateway-openapi.json").read_text())


def test_every_reference_has_a_valid_schema(document):
    for name in set(re.findall('"#/components/schemas/(.*?)"', json.dumps(document))):
        jsonschema.Draft202012Validator.check_schema(document["components"]["schemas"][name])


@on_every_route
def test_paid_requests_their_answers_and_their_errors(tiny, gateway, document, asked):
    answer = asked.send(gateway)
    check(document, answer, 200)
    validate(document, operation_of(document, answer.request)["requestBody"], answer.request.content)
    refused = asked.but(surprise=1).send(gateway)
    check(document, refused, 400)
    assert "surprise: is not supported" in refused.text


def test_all_other_routes_and_which_need_the_token(gateway, document):
    job = job_of(gateway.classify())
    for path, item in document["paths"].items():
        for method in filter(item.get, ["get", "delete"]):
            url = path.format(model="digits", id=job)
            is_public = item[method].get("security") == [{}]
            if (method, path) == ("delete", "/v1/proofs"):
                url += "?reference=nobody"
            check(document, gateway.http.request(method, url, headers={"Authorization": ""}), 200 if is_public else 401)
            check(document, gateway.http.request(method, url), 200)
