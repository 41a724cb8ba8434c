"""A toy decoder whose answers are known."""

import json

import numpy as np
import onnx
import tokenizers

# The vocabulary of the model `clerk`, which follows each word with the next, and `audited` with `</s>`.
WORDS = ["Is", "the", "sky", "blue?", "Yes", "</s>", "Loan:", "approved", "unless", "audited", "<unk>"]


def import_clerk(palisade, name, template, **files):
    """`files` are further configuration files, without their suffix."""
    folder = palisade.folder / name
    folder.mkdir()
    model = onnx.parser.parse_model("""<ir_version: 8, opset_import: ["": 18]>
        clerk (int64[1, N] input_ids, float[1, 1, P, 1] past_key_values) => (float[1, N, V] logits, float[1, 1, P, 1] present) {
            logits = Gather(scores, input_ids)
            present = Identity(past_key_values)
        }""")
    scores = np.eye(len(WORDS), k=1, dtype=np.float32)
    scores[:, WORDS.index("</s>")] += scores[:, -1] * 2
    model.graph.initializer.append(onnx.numpy_helper.from_array(scores, "scores"))
    onnx.save(model, folder / "model.onnx")
    tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel({word: at for at, word in enumerate(WORDS)}, "<unk>"))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
    tokenizer.add_special_tokens(["</s>"])
    tokenizer.save(str(folder / "tokenizer.json"))
    (folder / "config.json").write_text(json.dumps({"eos_token_id": WORDS.index("</s>"), "n_positions": 64}))
    (folder / "chat_template.jinja").write_text(template)
    for file, content in files.items():
        (folder / f"{file}.json").write_text(json.dumps(content))
    return palisade.json("model", "import", folder)
