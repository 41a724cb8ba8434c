"""An mdBook preprocessor that renders the OpenAPI documents with Redoc.

Redoc comes from a Python package, which `.ci/run setup` installs. Each document becomes one page
that needs no server and no network, and the links in api.md are changed to lead there. The pages are
written beside the documents, because mdBook copies only files of the source folder. Git ignores them.
"""

import importlib.util
import json
import re
import sys
from pathlib import Path

PACKAGE = "drf_spectacular_sidecar"
MISSING = f"""
> This copy of the book links to the documents as plain JSON, because it was built without the Python
> package `{PACKAGE}`, which has their viewer. `.ci/run setup book` builds it with the viewer.
"""
# The content security policy keeps Redoc from fetching its logo from the internet.
PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title>
<meta http-equiv="Content-Security-Policy" content="img-src data:">
<body style="margin: 0">
<main></main>
<script>{script}</script>
<script>
const options = {{sortRequiredPropsFirst: true, jsonSamplesExpandLevel: 5}};
Redoc.init({document}, options, document.querySelector("main"));
</script>
"""


def write_page(source, viewer):
    # A document links to pages of the book by the names of their sources.
    text = re.sub(r'("url": "[\w-]+)\.md', r"\1.html", source.read_text(encoding="utf-8"))
    page = PAGE.format(
        title=json.loads(text)["info"]["title"],
        script=viewer.read_text(encoding="utf-8"),
        document=text.replace("<", r"\u003c"),
    ).encode()
    target = source.with_suffix(".html")
    # `mdbook serve` builds again whenever a file of the source folder is written.
    if not target.exists() or target.read_bytes() != page:
        target.write_bytes(page)
    return target


def main():
    # mdBook first asks whether a renderer is supported. Exit code 0 means yes.
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin.buffer)
    chapters = [item["Chapter"] for item in book["items"] if "Chapter" in item]
    (chapter,) = [page for page in chapters if page["path"] == "reference/api.md"]
    if package := importlib.util.find_spec(PACKAGE):
        viewer = Path(package.origin).parent / "static" / PACKAGE / "redoc/bundles/redoc.standalone.js"
        for source in Path(__file__).parent.glob("*openapi.json"):
            links = f"[Browse]({write_page(source, viewer).name}), or get the [JSON]({source.name})"
            chapter["content"] = chapter["content"].replace(f"[{source.name}]({source.name})", links)
    else:
        print(f" WARN The API reference has no viewer without the Python package {PACKAGE}", file=sys.stderr)
        chapter["content"] = chapter["content"].replace("\n", "\n" + MISSING, 1)
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
