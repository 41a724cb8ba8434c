"""The README's snippet does what the text around it says."""

import re

from harness import ROOT, warnings


def test_the_snippet_proves_a_decision(gateway, smollm, in_browser, tmp_path, monkeypatch, capsys):
    (snippet,) = re.findall(r"```python\n(from openai .*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    monkeypatch.chdir(tmp_path)
    names = {"token": gateway.token}
    exec(snippet.replace("http://127.0.0.1:8650", gateway.url), names)
    assert f"# {capsys.readouterr().out}" in snippet

    page = in_browser((tmp_path / "verdict.json").read_bytes(), model=smollm["root"])
    assert names["question"] in page.text("#question") and "2027-114" in page.text("#reference")
    assert "negative" in page.text("#answer") and " %" in page.text("#answer")
    assert warnings(page.report()) == []
