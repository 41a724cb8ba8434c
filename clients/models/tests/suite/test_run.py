"""`palisade run --local --prompt` continues a text as `transformers` does."""

import torch
import transformers


def test_a_prompt_is_continued_greedily(palisade, save_tiny):
    torch.manual_seed(0)
    sizes = {"hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
    config = transformers.LlamaConfig(vocab_size=16, max_position_embeddings=16, **sizes)
    model = transformers.LlamaForCausalLM(config).eval()
    # No special token is chosen.
    model.lm_head.weight[:4] = 0
    folder = save_tiny(model)
    tokenizer = transformers.AutoTokenizer.from_pretrained(folder)
    expected = model.generate(torch.tensor([tokenizer.encode("a b")]), max_new_tokens=5, do_sample=False)[0, -5:]

    run = ["run", "--local", palisade.import_model(folder, "--precision=f32")["root"], "--prompt=a b"]
    short, long = (palisade.json(*run, f"--max-tokens={n}")["results"][0]["response"] for n in (5, 15))
    assert (short["text"], short["end"]) == (" " + tokenizer.decode(expected), "max_tokens")
    assert (long["tokens"], long["end"]) == (12, "context_full")
