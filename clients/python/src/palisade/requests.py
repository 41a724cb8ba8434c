"""Requests in words: texts, chats and rows. The gateway checks them, and validators encode them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from palisade.arguments import count
from palisade.errors import PalisadeError
from palisade.models import Model
from palisade.rows import request_row

_MAX_TOKENS = 128
_FORMATS = {"choices": "choices", "schema": "json_schema"}
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def encode_json(value: Mapping[str, Any]) -> str:
    try:
        text = _ENCODER.encode(value)
        text.encode()  # Half of a surrogate pair fails here.
    except (TypeError, ValueError) as error:
        raise PalisadeError("input.refused", error) from None
    return text


def is_worded(model: Model, inputs: object) -> bool:
    """A text model takes tensors too, but only by their names."""
    if model.task in ("tensors", "table"):
        return model.task == "table"
    return not isinstance(inputs, Mapping) or "task" in inputs


def worded_request(model: Model, inputs: Any, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the JSON of a request. `Client.submit` explains the arguments."""
    if model.task != "table":
        return _text_request(model, inputs, options)
    row = request_row(inputs, model._columns, model._ignored)
    return {"task": "table", "row": row, **options}


def _text_request(model: Model, inputs: Any, options: Mapping[str, Any]) -> dict[str, Any]:
    request = {"task": model.task, **_question(model, inputs), **options}
    for option, kind in _FORMATS.items():
        if option in request and "format" not in request:
            request["format"] = {kind: request.pop(option)}
    tokens = model._card["tokens_max"]
    side = "right"
    if model.task == "generation":
        request.setdefault("max_tokens", min(_MAX_TOKENS, tokens // 2))
        tokens = tokens - count("max_tokens", request["max_tokens"] or 1)
        side = "left"
    if isinstance(request.get("truncate"), bool):
        request["truncate"] = {"tokens": tokens, "side": side} if request["truncate"] else None
    return request


def _question(model: Model, inputs: Any) -> Mapping[str, Any]:
    if isinstance(inputs, Mapping):
        return inputs
    match model.task, inputs:
        case "generation", str() if model._card["chat"]:
            return _question(model, [{"role": "user", "content": inputs}])
        case "generation", str():
            return {"prompt": {"text": inputs}}
        case "generation", [{}, *_]:
            return {"prompt": {"chat": {"messages": inputs}}}
        case "reranking", str():
            return {"query": inputs}
        case _, str():
            return {"text": inputs}
    detail = f"{model} takes a text or a chat, not this {type(inputs).__name__}"
    raise PalisadeError("input.refused", detail, "For several texts, use client.map.")
