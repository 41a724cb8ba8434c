"""A toy decoder that recites one answer, for what no small real model does reliably."""

import json

import numpy as np
import onnx
import tokenizers
from tiny import TEMPLATE

CONTROLS = ["<|im_start|>", "<|im_end|>", "[TOOL_CALLS]"]


def import_parrot(palisade, name, pieces, template=TEMPLATE, end="<|im_end|>", favoured=""):
    """Each piece is one token. Where a constraint forbids it, the model ends or writes single bytes,
    and those in `favoured` more often than others."""
    level = tokenizers.pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)
    script = [level.pre_tokenize_str(piece)[0][0] for piece in [*pieces, end]]
    ids = {token: at for at, token in enumerate(dict.fromkeys(sorted(level.alphabet()) + CONTROLS + script))}
    tokenizer = tokenizers.Tokenizer(tokenizers.models.BPE(ids, []))
    tokenizer.pre_tokenizer = level
    tokenizer.decoder = tokenizers.decoders.ByteLevel()
    tokenizer.add_special_tokens(CONTROLS)
    tokenizer.add_tokens([piece for piece in pieces if piece.endswith("think>")])
    path = [ids[token] for token in script]
    scores = np.zeros((len(ids), len(ids)), np.float32)
    scores[:, [ids[character] for character in favoured]] = 3
    # Prompts end with a line break, which this tokenizer spells `Ċ`.
    scores[:, path[-1]] = 5
    scores[[ids["Ċ"], *path[:-1]], path] = 10
    model = onnx.parser.parse_model("""<ir_version: 8, opset_import: ["": 18]>
        parrot (int64[1, N] input_ids, float[1, 1, P, 1] past_key_values) => (float[1, N, V] logits, float[1, 1, P, 1] present) {
            logits = Gather(scores, input_ids)
            present = Identity(past_key_values)
        }""")
    model.graph.initializer.append(onnx.numpy_helper.from_array(scores, "scores"))
    folder = palisade.folder / name
    folder.mkdir()
    onnx.save(model, folder / "model.onnx")
    tokenizer.save(str(folder / "tokenizer.json"))
    (folder / "config.json").write_text(json.dumps({"eos_token_id": path[-1], "n_positions": 2048}))
    (folder / "chat_template.jinja").write_text(template)
    palisade.json("model", "import", folder)
    return name
