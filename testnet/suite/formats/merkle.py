"""The Merkle trees of the history and of a job's requests (RFC 9162, section 2.1)."""

from formats.encoding import sha256


def leaf_hash(leaf):
    return sha256(b"\0" + leaf)


def node_hash(left, right):
    return sha256(b"\1" + left + right)


def left_size(size):
    """The number of leaves in the left half of a tree: the largest power of two below its size."""
    return 1 << ((size - 1).bit_length() - 1)


def root_of(leaves):
    """The root of the tree with this list of leaf hashes."""
    if len(leaves) == 1:
        return leaves[0]
    middle = left_size(len(leaves))
    return node_hash(root_of(leaves[:middle]), root_of(leaves[middle:]))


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
    middle = left_size(size)
    (*lower, top) = siblings
    if index < middle:
        return node_hash(climb(leaf, index, middle, lower), top)
    return node_hash(top, climb(leaf, index - middle, size - middle, lower))
