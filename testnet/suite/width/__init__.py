"""Times every feature through every interface, beside the peer that a user would take instead.

    python3 testnet/suite/width PALISADE [--only PATTERN...] [--quick]

Needs the packages of .ci/requirements.txt and a quiet machine, and downloads five models from
Hugging Face. Prints a Markdown table with the worst ratio first, which docs/benchmarks.md explains.
It fails if an answer is missing or differs from the peer's, and never because of a time.

To add a row, give a class in `features` a method with `@interface`.
"""
