"""Runs pipelines of `transformers` for `test_classify.py`, in the builder's Python: a line of JSON for each call."""

import functools
import json
import sys

import torch
import transformers

torch.set_num_threads(1)
load = functools.cache(transformers.pipeline)
for line in sys.stdin:
    task, source, revision, inputs, parameters = json.loads(line)
    print(json.dumps(load(task, source, revision=revision)(inputs, **parameters), default=float), flush=True)
