"""Writes reference.json: log-probabilities from `transformers`, and lm-eval's results with and without a gateway.

It runs in the environment that has PyTorch.
"""

import json
import pathlib
import sys

import lm_eval
import tokenizers
import torch
from lm_eval.models.huggingface import HFLM
from lm_eval.tasks import TaskManager

QUESTIONS = [
    {"text": "The capital of France is", "choices": ["Paris", "New York"], "label": 0},
    {"text": "Bees make", "choices": ["steel", "honey"], "label": 1},
    {"text": "The opposite of hot is", "choices": ["cold", "loud"], "label": 0},
    {"text": "The capital of my imaginary country is", "choices": ["London", "Quorvelle"], "label": 1},
]


def evaluate(model, **options):
    task = {
        "task": "questions",
        "dataset_path": "json",
        "dataset_kwargs": {"data_files": {"test": "questions.json"}},
        "test_split": "test",
        "output_type": "multiple_choice",
        "doc_to_text": "text",
        "doc_to_choice": "choices",
        "doc_to_target": "label",
        "metric_list": [{"metric": "acc"}],
    }
    found = lm_eval.simple_evaluate(model, tasks=[task], task_manager=TaskManager(include_defaults=False), bootstrap_iters=0, **options)
    logprobs, greedy = zip(*(choice for sample in found["samples"]["questions"] for choice in sample["filtered_resps"]))
    return {"accuracy": found["results"]["questions"]["acc,none"], "logprobs": logprobs, "greedy": greedy}


def score(model, tokenizer, text):
    ids = torch.tensor([tokenizer.encode(text).ids])
    return model(ids).logits[0].log_softmax(-1).gather(1, ids[0, 1:, None]).ravel().tolist()


def answer(model, tokenizer, messages):
    """The five most likely tokens at each of the first four positions."""
    ids = tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_dict=True)["input_ids"]
    for _ in range(4):
        logprobs, tokens = (one.tolist() for one in model(torch.tensor([ids])).logits[0, -1].log_softmax(-1).topk(5))
        yield dict(zip(map(tokenizer.decode, tokens), logprobs))
        ids.append(tokens[0])


folder, url, name, text, messages = sys.argv[1:]
torch.set_grad_enabled(False)
pathlib.Path("questions.json").write_text(json.dumps(QUESTIONS))
local = HFLM(folder, dtype="float32", device="cpu")
reference = {
    # `transformers` replaces a step of the publisher's tokenizer, which matters for numbered lists.
    "text": score(local.model, tokenizers.Tokenizer.from_file(f"{folder}/tokenizer.json"), text),
    "chat": list(answer(local.model, local.tokenizer, json.loads(messages))),
    "hf": evaluate(local),
    "local-completions": evaluate("local-completions", model_args=f"model={name},base_url={url}/v1/completions,tokenizer={folder}", batch_size=4),
}
pathlib.Path("reference.json").write_text(json.dumps(reference))
