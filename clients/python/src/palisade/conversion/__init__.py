"""Converts a fitted pipeline to an ONNX graph, one step at a time.

A step is *tabulated* if each of its outputs depends on one column and has few results: the fitted
step runs on every category, or on enough numbers to find the exact edges of its bins, and the graph
looks its results up. That covers any encoder and any binning, including the user's own.

All other arithmetic keeps the precision and the order that it has in the original. Thresholds are
often values of the training data, which the smallest error moves to the other side.

Decision trees are read here, because general converters get some of them wrong. skl2onnx
converts the steps and estimators that this package does not know.

Unlike the rest of `palisade`, these modules need the extra `tables`.
"""
