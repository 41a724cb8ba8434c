"""Several files at once, and zip archives: honest, damaged and hostile ones."""

import io
import json
import struct
import zipfile

import pytest

from driver import CASES, VECTORS
from test_local_file import AXE, MARKUP, TOO_WIDE, UNCONFINED

DECISION = CASES["decision"]
TRUE = (VECTORS / DECISION["proof"]).read_bytes()
FALSE = (VECTORS / CASES["altered-response"]["proof"]).read_bytes()
MEBIBYTE = 1 << 20
# Offsets in a record of the central directory.
FLAGS = 8
PACKED_BYTES = 20
BYTES = 24
HEADER_AT = 42


class Pipe(io.BytesIO):
    """Without seeking, `zipfile` writes each size after the data, as streaming programs do."""

    def seek(self, *_):
        raise OSError


def zipped(files, method=zipfile.ZIP_DEFLATED, stream=io.BytesIO):
    output = stream()
    with zipfile.ZipFile(output, "w", method) as archive:
        archive.comment = b"Your proofs"
        for name, content in files.items():
            archive.writestr(name, content)
    return output.getvalue()


def with_field(archive, offset, value):
    """Changes four bytes of the first record of the central directory."""
    changed = bytearray(archive)
    struct.pack_into("<I", changed, archive.index(b"PK\1\2") + offset, value)
    return bytes(changed)


@pytest.fixture
def check(page, tmp_path):
    """Chooses a zip with these bytes, and returns the verdict."""

    def choose(archive):
        (tmp_path / "proofs.zip").write_bytes(archive)
        return page.enter({**DECISION, "proof": tmp_path / "proofs.zip"})

    return choose


def rows(page):
    names = page.texts(".entry > .quoted")
    return list(zip(names, page.texts(".entry b"), strict=True))


@pytest.mark.parametrize("stream", [io.BytesIO, Pipe])
@pytest.mark.parametrize("method", [zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED])
def test_a_zip_with_one_proof_gets_its_verdict_and_names_it(page, check, method, stream):
    files = {"März/": b"", "März/a.json": TRUE, "__MACOSX/März/._a.json": b"\0", ".DS_Store": b"\0"}
    assert check(zipped(files, method, stream)) == "proven"
    assert page.report() == DECISION["report"]
    assert page.texts("#opened bdi") == ["proofs.zip/März/a.json"]


def test_each_file_is_named_with_its_verdict_and_can_be_opened(page, check):
    files = {"a.json": TRUE, "letter.pdf": b"%PDF", "more.zip": zipped({"a": TRUE}), "b": FALSE}
    assert check(zipped(files)) == "false"
    assert page.text(".banner h2") == "4 files: 1 false, 1 not checked, 1 undecided, 1 proven"
    assert rows(page) == [
        ("proofs.zip/b", "False"),
        ("proofs.zip/more.zip", "Not checked"),
        ("proofs.zip/letter.pdf", "Undecided"),
        ("proofs.zip/a.json", "Proven"),
    ]
    assert page.texts(".entry .word") == ["application 2027-114", "declined"]

    page.find(".entry:last-child button").click()
    assert (page.verdict(), page.report()) == ("proven", DECISION["report"])
    assert page.texts("#opened > *") == ["File 1 of 4", "proofs.zip/a.json", "All files"]
    page.find("#opened button").click()
    assert (page.verdict(), len(rows(page)), page.texts("#opened > *")) == ("false", 4, [])


def test_a_changed_field_changes_the_verdict_of_each_file(page, tmp_path):
    (tmp_path / "copy.zip").write_bytes(zipped({"a.json": TRUE}))
    assert page.choose(VECTORS / DECISION["proof"], tmp_path / "copy.zip") == "undecided"
    assert not page.texts(".entry .word")
    assert page.find("#needed #checkpoints").is_displayed()
    page.paste("checkpoints", DECISION["checkpoints"][0])
    page.paste("model", DECISION["report"]["model"]["root"])
    assert (page.verdict(), page.texts(".green h2")) == ("proven", ["2 files: 2 proven"])
    assert page.texts(".entry small") == ["Another of these files is about the very same request."]
    page.paste("model", "a" * 64)
    assert (page.verdict(), page.text(".banner h2")) == ("false", "2 files: 2 false")


def test_true_proofs_cannot_bury_a_false_one(page, check):
    files = {f"{number}.json": TRUE for number in range(70)}
    assert check(zipped({**files, "last.json": FALSE})) == "false"
    assert rows(page)[0] == ("proofs.zip/last.json", "False")
    page.find("#files > .more").click()
    assert len(rows(page)) == 71


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_hostile_names_stay_in_their_boxes_on_a_phone(page, check, scheme):
    page.emulate(width=320, scheme=scheme)
    names = [f"{MARKUP}\u202enosj.exe", "a\nProven", "W" * 5000]
    assert check(zipped(dict(zip(names, [TRUE, FALSE, b""], strict=True)))) == "false"
    assert page.run(UNCONFINED) == [1, []]
    assert not page.texts("img")
    assert not any(sign in name for name, _ in rows(page) for sign in "\u202e\n")
    assert not page.run(TOO_WIDE)
    page.run(AXE)
    assert not page.run("return axe.run({ preload: false }).then((found) => found.violations)")


def test_an_export_is_called_one_and_is_left_to_the_audit(page, check, tmp_path):
    line = json.dumps(json.loads(TRUE), ensure_ascii=False).encode() + b"\n"
    export = tmp_path / "decisions.jsonl"

    def choose(content, size=None):
        with export.open("wb") as file:
            file.write(content)
            file.truncate(size)
        return page.enter({**DECISION, "proof": export})

    def names_the_audit():
        return all(words in page.text() for words in ("This is an export", "palisade audit"))

    assert (choose(3 * line), names_the_audit()) == ("unchecked", True)
    # Larger than any proof, and with lines that are longer than one step of the search.
    padded = b" " * MEBIBYTE + line
    assert (choose(2 * padded, 300 * MEBIBYTE), names_the_audit()) == ("unchecked", True)
    assert (check(zipped({export.name: 2 * line})), names_the_audit()) == ("unchecked", True)
    assert check(zipped({export.name: 2 * line, "a.json": TRUE})) == "undecided"
    assert names_the_audit()

    assert choose(line) == "proven"
    for damaged in line + b"Kind regards\n", b"Dear Sir\n" + line:
        assert (choose(damaged), page.report()["reason"]) == ("undecided", "malformed")


def test_a_zip_that_cannot_be_read_says_why(page, check):
    one = zipped({"a.json": TRUE})
    stored = zipped({"a.json": TRUE}, zipfile.ZIP_STORED)
    for archive, words in [
        (zipped({}), "is empty"),
        (one[:-40], "is damaged"),
        (one[:100] + bytes(50) + one[150:], "is damaged"),
        (stored.replace(b"declined", b"approved"), "is damaged"),
        (with_field(one, HEADER_AT, 1 << 31), "is damaged"),
        (with_field(one, PACKED_BYTES, 100), "is damaged"),
        (with_field(one, FLAGS, 1), "has a password"),
        (zipped({"a.json": TRUE}, zipfile.ZIP_BZIP2), "cannot read"),
        (zipped({str(number): b"" for number in range(1001)}), "at most 1000 files"),
        (zipped({f"{number:060000}": b"" for number in range(18)}), "too many files"),
    ]:
        assert check(archive) == "unchecked", words
        assert words in page.text(".banner")


# Counts the bytes that the page hands to the browser for inflation.
COUNT_INFLATED = """
window.inflated = 0;
const Original = DecompressionStream;
window.DecompressionStream = function (format) {
  const transform = (chunk, stream) => ((inflated += chunk.length), stream.enqueue(chunk));
  const { readable, writable } = new TransformStream({ transform });
  return { readable: readable.pipeThrough(new Original(format)), writable };
};
"""


def test_a_bomb_is_not_inflated(page, check):
    page.run(COUNT_INFLATED)
    bomb = zipped({"a.json": bytes(128 * MEBIBYTE), "b.json": TRUE})
    assert check(with_field(bomb, BYTES, 256 * MEBIBYTE)) == "unchecked"
    assert "more than 256 MiB" in page.text(".banner")
    assert page.run("return inflated") == 0

    # It claims to be small, and is given up at the first byte too many.
    assert check(with_field(bomb, BYTES, 1000)) == "undecided"
    assert rows(page) == [("proofs.zip/a.json", "Not checked"), ("proofs.zip/b.json", "Proven")]
    assert 0 < page.run("return inflated") < len(bomb) / 2
