"""Changed proofs. Most get new hashes and a new checkpoint, so that the change reaches the rules
behind the hashes, as it would on a chain whose validators record anything.
"""

import struct
from contextlib import suppress
from dataclasses import replace
from io import BytesIO

from formats.encoding import U32, U64, encode, read, sha256, tagged
from formats.proofs import ProofFile, StatementPath, Token, Vocabulary
from formats.tensors import DTYPES, FileDigest, width, write_input, write_output

CARD_VERSION = 1
NUMBERS = [0, 1, 2, 255, 256, 2**32 - 1, 2**32, 2**53 - 1, 2**53, 2**61, 2**63, 2**64 - 1]
FLOATS = [0.0, -0.0, 1.0, -1.0, 0.5, 1e-45, 3e38, float("inf"), float("nan")]
TEXTS = [
    *(text.encode() for text in "\0\1\2\n\r\t\\\x7f\xa0é\u202e\ufeff\ufffd\U0001f600\U000e0041"),
    *map(bytes.fromhex, ["", "ff", "c080", "e282", "e09f80", "eda080", "f08f8080", "f4908080"]),
]
SYNTAX = [
    *(bytes([byte]) for byte in b' \n\r\t\f\0\xff,:"{}[]=\\-_.+0A'),
    *rb'\/ \u0041 \u002c \ud800 \n ==== "note":"", "a":NaN, "sch\u0065ma":"",'.split(),
]


class Forgery(ProofFile):
    """The parts of a proof. Changing one also changes the hash that covers it."""

    def set(self, name, data):
        old, self.parts[name] = self.parts[name], data
        with suppress(ValueError):
            for parent, digest in self._covers(name):
                self.set(parent, self.parts[parent].replace(digest(old), digest(data)))

    def _covers(self, name):
        if name == "note":
            yield "input", lambda data: tagged("note", data)
        elif name == "input":
            yield "input_manifest", lambda data: FileDigest.of(data).encode()
        elif name == "input_manifest":
            yield "statement", lambda data: tagged("input", bundle_length(data), sha256(data))
        elif name == "output":
            yield "statement", lambda data: tagged("result", data)
        elif name == "model":
            yield "statement", lambda data: tagged("model", data[:8], sha256(data))
        elif name == "vocabulary":
            # The size follows the card's version and task.
            size = read(U32, BytesIO(self.model.card[2:]))
            yield "model", lambda data: Vocabulary.decode(data).root(size)

    def set_inputs(self, tensors):
        manifest, self.parts["input"] = write_input(self.parts["input"][:32], tensors)
        self.set("input_manifest", manifest)

    def set_outputs(self, tensors):
        self.set("output", write_output(tensors))

    def change_tokens(self, change):
        tokens = [(number, change(token)) for number, token in self.vocabulary.tokens]
        self.set("vocabulary", replace(self.vocabulary, tokens=tokens).encode())

    def seal(self):
        """Returns the file and its checkpoint: a history of one block with one statement."""
        path = StatementPath(0, 1, [], bytes(32), 0, 1, [])
        self.parts["path"] = path.encode()
        self.checkpoint = path.checkpoint(self.parts["statement"])
        return self.to_bytes(), self.checkpoint

    def case(self, path):
        """Writes the file, and returns what `Page.enter` takes."""
        file, checkpoint = self.seal()
        path.write_bytes(file)
        return {"proof": path, "checkpoints": [str(checkpoint)]}


def u64(number):
    return encode(U64, number)


def bundle_length(manifest):
    """It comes before the list of chunk hashes, which ends the manifest."""
    heads = (manifest[: -32 * count][-16:] for count in range(1, len(manifest) // 32))
    return next((head[:8] for count, head in enumerate(heads, 1) if head[8:] == u64(count)), b"")


def changed_bytes(random, data):
    at = random.randrange(len(data) + 1)
    new = random.choice([random.randbytes(1), random.choice(TEXTS), u64(random.choice(NUMBERS))])
    removed = random.choices([len(new), 0, len(data)], [10, 1, 1])[0]
    return data[:at] + new + data[at + removed :]


def changed_tensors(random, tensors):
    at = random.randrange(len(tensors))
    tensor, dtype = tensors[at], random.choice(list(DTYPES))
    value = random.choice([0, 1, random.choice(NUMBERS)]).to_bytes(8, "little")
    if width(tensor.dtype) == 4:
        value = struct.pack("<f", random.choice(FLOATS))
    start = random.randrange(0, len(tensor.elements) or 1, len(value))
    elements = tensor.elements[:start] + value + tensor.elements[start + len(value) :]
    huge = random.sample([0, random.choice(NUMBERS)], 2)
    changes = [
        *[{"elements": elements}] * 6,
        {"dtype": dtype},
        {"dtype": dtype, "dims": [16], "elements": random.randbytes(16 * width(dtype))},
        {"dims": tensor.dims[::-1]},
        {"dims": [1] * random.choice([1, 7, 8]) + tensor.dims},
        {"dims": random.choice([[0], huge]), "elements": b""},
        {"name": random.choice(["", "x" * 255, "\ufeff" + tensor.name, tensors[0].name])},
    ]
    changed = replace(tensor, **random.choice(changes))
    new = random.choices([[changed], [tensor, changed], []], [10, 1, 1])[0]
    return [*tensors[:at], *new, *tensors[at + 1 :]]


def mutant(random, file):
    """Returns a changed copy of a true proof, and the checkpoint to verify it with."""
    forgery = Forgery(file)
    parts = forgery.parts
    name = random.choice(sorted(parts))
    match random.randrange(10):
        case 0:
            marks = [at for at, byte in enumerate(file) if byte in b'"{}=:,']
            at = max(0, random.choice(marks) + random.randint(-1, 1))
            rest = file[at + random.randrange(2) :]
            return file[:at] + random.choice(SYNTAX) + rest, forgery.checkpoint
        case 1:
            parts[name] = random.choice([None, b"", changed_bytes(random, parts[name])])
            if parts[name] is None:
                del parts[name]
            return forgery.to_bytes(), forgery.checkpoint
        case 2 | 3 if "input" in parts:
            forgery.set_inputs(changed_tensors(random, forgery.inputs))
        case 4 if "output" in parts:
            forgery.set_outputs(changed_tensors(random, forgery.outputs))
        case 5 if "vocabulary" in parts and forgery.model.card[0] == CARD_VERSION:
            texts = [*TEXTS, *(random.randbytes(3) for _ in TEXTS)]
            forgery.change_tokens(lambda _: Token(random.random() < 0.2, random.choice(texts)))
        case _ if name == "path":
            parts[name] = changed_bytes(random, parts[name])
            return forgery.to_bytes(), forgery.checkpoint
        case _:
            forgery.set(name, changed_bytes(random, parts[name]))
    return forgery.seal()
