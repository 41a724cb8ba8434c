"""The Merkle trees of the history and of vocabularies (RFC 9162, section 2.1)."""

from formats.encoding import sha256


def leaf_hash(leaf):
    return sha256(b"\0" + leaf)


def node_hash(left, right):
    return sha256(b"\1" + left + right)


def left_size(size):
    """The number of leaves in the left half of a tree: the largest power of two below its size."""
    return 1 << ((size - 1).bit_length() - 1)


def root(size, leaves, others=()):
    """The root of a tree of which only some leaves are known, as a dictionary of hashes by index.

    `others` are the roots of the largest subtrees without a known leaf, from left to right.
    """
    others = list(others)

    def subtree(start, end, known):
        if not known:
            if not others:
                raise ValueError(f"no hash covers the leaves {start} to {end}")
            return others.pop(0)
        if end - start <= 1:
            return leaves[known[0]]
        middle = start + left_size(end - start)
        left = subtree(start, middle, [index for index in known if index < middle])
        return node_hash(left, subtree(middle, end, [index for index in known if index >= middle]))

    return subtree(0, size, list(leaves))


def root_of(leaves):
    """The root of the tree with this list of leaf hashes."""
    return root(len(leaves), dict(enumerate(leaves)))


def siblings_of(index, leaves):
    """The inclusion path of a leaf, from the leaf upwards."""
    if len(leaves) == 1:
        return []
    middle = left_size(len(leaves))
    if index < middle:
        return [*siblings_of(index, leaves[:middle]), root_of(leaves[middle:])]
    return [*siblings_of(index - middle, leaves[middle:]), root_of(leaves[:middle])]


def climb(leaf, index, size, siblings):
    """The root to which an inclusion path leads."""
    if size == 1:
        return leaf
    middle, (*lower, top) = left_size(size), siblings
    if index < middle:
        return node_hash(climb(leaf, index, middle, lower), top)
    return node_hash(top, climb(leaf, index - middle, size - middle, lower))
