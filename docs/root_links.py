"""An mdBook preprocessor for the pages that include a file from the root of the repository.

Such a file links to `docs/PAGE.md`, which from the folder `internals` of the book is `../PAGE.md`.
"""

import json
import sys


def main() -> None:
    # mdBook first asks whether a renderer is supported. Exit code 0 means yes.
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin.buffer)
    for chapter in [item["Chapter"] for item in book["items"] if "Chapter" in item]:
        if (chapter["path"] or "").startswith("internals/"):
            chapter["content"] = chapter["content"].replace("](docs/", "](../")
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
