"""An x86 testnet, with proofs for other builds to check. The stages `arm` and `client` set the variables."""

import base64
import os
import pathlib
import sys

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "testnet/suite"), str(ROOT / "clients/gateway/tests/suite")]
import local_net
import tiny
from harness import DIGITS, Gateway, Palisade


@pytest.fixture(scope="session")
def work(tmp_path_factory):
    """The folder with the imported models and the proofs."""
    folder = tmp_path_factory.mktemp("work")
    os.environ |= {"XDG_DATA_HOME": str(folder / "data"), "XDG_STATE_HOME": str(folder / "state")}
    return folder


@pytest.fixture(scope="session")
def net(work):
    with local_net.running(pathlib.Path(os.environ["PALISADE"]), "--idle-block-time", "1s") as net:
        (genesis,) = net.folder.glob("*/*/genesis.toml")
        (work / "genesis.toml").write_bytes(genesis.read_bytes())
        net.chain = net.json("status")["chain_id"]
        yield net


@pytest.fixture(scope="session")
def prove(net, work):
    """Imports models and pays for jobs with a build. Returns the arguments with which `verify` reruns each."""

    def prove(program):
        palisade = Palisade(program, net.folder)
        palisade.json("model", "import", DIGITS)
        tiny.import_all(palisade)
        with Gateway(palisade) as gateway:
            messages = [{"role": "user", "content": "Hello"}]
            answers = {
                "digits": gateway.classify(),
                tiny.EMBEDDER: gateway.http.post("/v1/embeddings", json={"model": tiny.EMBEDDER, "input": "a b"}),
                tiny.CHAT: gateway.http.post("/v1/chat/completions", json={"model": tiny.CHAT, "messages": messages, "max_tokens": 24}),
            }
            for model, answer in answers.items():
                (work / f"{model}.json").write_bytes(gateway.proof(answer.raise_for_status().headers["x-palisade-jobs"]))
        net.palisade("chain", "site", work / "history", "--origin", "test.example", "--key-file", work / "site.key")
        _, size, root, *_ = (work / "history/checkpoint").read_text().splitlines()
        checkpoint = f"{size}:{base64.b64decode(root).hex()}"
        return [f"verify {model}.json --model {model} --rerun --checkpoint {checkpoint} --history history" for model in answers]

    return prove
