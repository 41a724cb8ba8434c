"""Palisade's binary formats, for tests that look inside a proof or a block, or that forge one.

They follow docs/reference/transactions.md and proof-format.md. This is neither a client nor a
verifier: it enforces no limits, and encodes invalid values as readily as valid ones.
"""
