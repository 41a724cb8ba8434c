"""Fixtures for comparing imported models with `transformers`. `.ci/run transformers` runs the suite."""

import json
import os
import pathlib
import shutil
import subprocess
import tempfile

import numpy as np
import pytest
import tokenizers
import torch
import transformers

torch.set_grad_enabled(False)
torch.set_num_threads(1)


class Palisade:
    """The command line, with a store of its own and without Python on its path."""

    def __init__(self, folder):
        self.folder = folder
        self.program = pathlib.Path(os.environ["PALISADE"]).resolve()
        self.env = os.environ | {"XDG_DATA_HOME": str(folder), "PATH": "", "LD_LIBRARY_PATH": ""}

    def call(self, *arguments):
        command = [self.program, *map(str, arguments), "--output", "json"]
        return subprocess.run(command, env=self.env, capture_output=True, text=True, check=False)

    def json(self, *arguments):
        done = self.call(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)

    def fails(self, *arguments):
        """The error of a command that must fail."""
        done = self.call(*arguments)
        assert done.returncode > 0, done.stdout + done.stderr
        return json.loads(done.stderr.splitlines()[-1])

    def import_model(self, source, *flags):
        return self.json("model", "import", source, *flags)

    def run(self, root, **arrays):
        """Runs a model as a validator does, and returns its outputs by name and the command's report."""
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:
            for name, array in arrays.items():
                np.save(f"{folder}/{name}.npy", array)
            inputs = [f"--input={name}={folder}/{name}.npy" for name in arrays]
            done = self.json("run", "--local", root, *inputs, "--output-dir", f"{folder}/outputs")
            (result,) = done["results"]
            names = [output["name"] for output in result["outputs"]]
            return dict(zip(names, map(np.load, result["files"]), strict=True)), done

    def ask(self, root, requests):
        """The results of text requests, which must stay within the fuel that the card gives."""
        file = self.folder / "requests.jsonl"
        file.write_text("\n".join(map(json.dumps, requests)))
        done = self.json("run", "--local", root, "--requests", file)
        assert done["fuel"] <= done["fuel_limit"]
        return done["results"]


@pytest.fixture
def palisade(tmp_path_factory):
    folder = tmp_path_factory.mktemp("store")
    yield Palisade(folder)
    shutil.rmtree(folder)


@pytest.fixture
def save_tiny(tmp_path_factory):
    """Saves a model with a tokenizer for the 12 words `a` to `l`, and returns the folder."""

    def save(model, **options):
        folder = tmp_path_factory.mktemp("tiny")
        model.save_pretrained(folder, **options)
        special = {"cls_token": "[CLS]", "pad_token": "[PAD]", "sep_token": "[SEP]", "unk_token": "[UNK]"}
        vocabulary = {token: number for number, token in enumerate([*special.values(), *"abcdefghijkl"])}
        tokenizer = tokenizers.Tokenizer(tokenizers.models.WordPiece(vocabulary))
        tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
        tokenizer.post_processor = tokenizers.processors.BertProcessing(("[SEP]", 2), ("[CLS]", 0))
        tokenizer.decoder = tokenizers.decoders.WordPiece()
        transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizer, **special).save_pretrained(folder)
        return folder

    return save
