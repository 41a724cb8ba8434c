"""Changed proofs. Most get new hashes and a new checkpoint, so that the change reaches the rules
behind the hashes, as it would on a chain whose validators record anything.
"""

import json
from dataclasses import replace

from driver import CASES, VECTORS
from formats.encoding import U32, U64, encode, sha256, tagged
from formats.merkle import leaf_hash
from formats.proofs import Leaf, ProofFile, StatementPath

HALVES = ("request", "response")
NUMBERS = [0, 1, 2, 255, 256, 2**32 - 1, 2**32, 2**53 - 1, 2**53, 2**61, 2**63, 2**64 - 1]
LETTERS = (
    "abn  \\\n\t\xa0\u0301\u03bf\u0430\u0436\u0627\u200b\u200d\u2764\u3000\u4e00\ufe0f\uff41\u2102"
)
VALUES = [
    None,
    False,
    True,
    [],
    {},
    "",
    "O",
    "error",
    "\ud800",
    0,
    1,
    -1,
    0.5,
    [1, 3],
    [3, 1],
    [{}],
]
NAMES = ["new", "__proto__", "prompt/text", "text", "tensors", "labels", "role", "0", "title"]
TEXTS = [
    *(
        text.encode()
        for text in "\0\1\2\n\r\t\\\x7f\xa0\xadé\u200c\u202a\u202e\ufeff\ufffd\U0001f600\U000e0041"
    ),
    *map(bytes.fromhex, ["", "ff", "c080", "e282", "e09f80", "eda080", "f08f8080", "f4908080"]),
]
SYNTAX = [
    *(bytes([byte]) for byte in b' \n\r\t\f\0\xff,:"{}[]=\\-_.+0A'),
    *rb'\/ \u0041 \u002c \ud800 \n ==== "leaf":"", "a":NaN, "sch\u0065ma":"",'.split(),
]


class Forgery(ProofFile):
    """The parts of a proof. Setting one also changes the hash that the statement has of it."""

    @classmethod
    def of(cls, request, response):
        forgery = cls((VECTORS / CASES["chat"]["proof"]).read_bytes())
        forgery.set_halves({"request": to_json(request), "response": to_json(response)})
        return forgery

    def set_statement(self, **fields):
        self.parts["statement"] = replace(self.statement, **fields).encode()

    def set_model(self, data):
        self.parts["model"] = data
        self.set_statement(model_root=tagged("model", data[:8], sha256(data)))

    def halves(self):
        names = [name for name in HALVES if name in self.parts]
        return {name: self.parts[name] + self.parts.get(f"{name}_data", b"") for name in names}

    def set_halves(self, halves):
        """Makes them the job's only leaf. Salts, limits and a withheld half's hash are zeros."""
        self.parts = {
            name: part for name, part in self.parts.items() if not name.startswith(HALVES)
        }
        hashes = dict.fromkeys(HALVES, bytes(32))
        for name, half in halves.items():
            line = half.partition(b"\n")[0]
            self.parts[name] = line if line.decode(errors="ignore").encode() == line else b""
            if rest := half.removeprefix(self.parts[name]):
                self.parts[f"{name}_data"] = rest
            hashes[name] = tagged(name, bytes(32 + 24 if name == "request" else 32), half)
        limits = (0, 0, 0) if "request" in halves else None
        self.parts["leaf"] = Leaf(0, 1, [], bytes(32), bytes(32), limits).encode()
        root = tagged("result", encode(U32, 1), leaf_hash(b"".join(hashes.values())))
        self.set_statement(run=replace(self.statement.run, result_root=root))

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
        model = self.statement.model_root.hex()
        return {"proof": path, "checkpoints": [str(checkpoint)], "model": model}


def u64(number):
    return encode(U64, number)


def to_json(value):
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return text.encode(errors="backslashreplace")


def changed_bytes(random, data):
    at = random.randrange(len(data) + 1)
    new = random.choice([random.randbytes(1), random.choice(TEXTS), u64(random.choice(NUMBERS))])
    removed = random.choices([len(new), 0, len(data)], [10, 1, 1])[0]
    return data[:at] + new + data[at + removed :]


def places(value):
    """Each container within a JSON value, with each of its keys."""
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from places(value[key])


def changed_half(random, half):
    line, feed, rest = half.partition(b"\n")
    try:
        value = json.loads(line)
        container, key = random.choice(list(places(value)))
    except (ValueError, IndexError, RecursionError):
        return changed_bytes(random, half)
    match random.randrange(7):
        case 0:
            return changed_bytes(random, half)
        case 1:
            del container[key]
        case 2 if isinstance(container, dict):
            container[random.choice(NAMES)] = container[key]
        case 3 | 4:
            container[key] = "".join(random.choices(LETTERS, k=random.choice([3, 20, 201])))
        case _:
            container[key] = random.choice([*VALUES, random.choice(NUMBERS)])
    return to_json(value) + feed + rest


def mutant(random, file):
    """Returns a changed copy of a true proof, and the checkpoint to verify it with."""
    forgery = Forgery(file)
    parts = forgery.parts
    halves = forgery.halves()
    name = random.choice(sorted(parts.keys() - forgery.TEXTS))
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
        case 2 if "model" in parts:
            forgery.set_model(changed_bytes(random, parts["model"]))
        case kind if kind > 3 and halves:
            name = random.choice(sorted(halves))
            forgery.set_halves(halves | {name: changed_half(random, halves[name])})
        case _:
            parts["statement"] = changed_bytes(random, parts["statement"])
    return forgery.seal()
