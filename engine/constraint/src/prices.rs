//! What each part of compiling a constraint counts for in its [`ConstraintBudget`](crate::ConstraintBudget).
//!
//! A name that ends in `_STEPS` is the work for one of what it names, and one in `_BYTES` or `_MEMORY`
//! its counted memory in bytes. The figures are round estimates. If they are far too low for some
//! constraint, the runner's limit on the time outside the graph stops its job.
//!
//! They decide both the fuel that validators attest and which constraints are refused as too large, so
//! a change needs an upgrade of the chain.

// Reading a constraint

/// Writing a byte of JSON in order to learn its length.
pub(crate) const JSON_BYTE_STEPS: usize = 8;
/// A schema that is read, or the values of an `enum` or `const`, without pointer and contents.
pub(crate) const SCHEMA_BYTES: usize = 512;
/// Each byte of a schema's pointer, which is built and then copied into its rules.
pub(crate) const SCHEMA_POINTER_BYTE_MEMORY: usize = 2;
/// Classifying a keyword of a schema.
pub(crate) const KEYWORD_STEPS: usize = 32;
/// A listed value as a tree, for each byte of its JSON.
pub(crate) const VALUE_BYTE_MEMORY: usize = 48;
/// The syntax tree and the classes of a regular expression, for each byte of its source.
pub(crate) const PATTERN_BYTE_MEMORY: usize = 512;

// Combining rules

/// A copy of `Rules`, without its lists.
pub(crate) const RULES_BYTES: usize = 1_024;
/// Each pattern and each schema of `prefixItems` in that copy.
pub(crate) const RULES_ITEM_BYTES: usize = 16;
/// Each name of a property in that copy, without its bytes.
pub(crate) const RULES_NAME_BYTES: usize = 96;
/// Starting to test two alternatives of `oneOf` for a common value.
pub(crate) const OVERLAP_STEPS: usize = 64;
/// Sorting a listed value by its kind.
pub(crate) const LISTED_VALUE_STEPS: usize = 8;
/// Comparing a value with another, in addition to one step for each byte of its JSON.
pub(crate) const VALUE_COMPARISON_STEPS: usize = 8;
/// How many such comparisons it counts as to write the value as JSON.
pub(crate) const VALUE_WRITING_COMPARISONS: usize = 8;
/// The copy of a value that two lists have in common, without its contents.
pub(crate) const COMMON_VALUE_BYTES: usize = 128;

// Building the NFA

/// A node, with its entry in the map of known edges.
pub(crate) const NODE_BYTES: usize = 112;
/// Each target of a fork.
pub(crate) const FORK_TARGET_BYTES: usize = 8;
/// An entry in the set of texts that the constraint spells out, without its bytes.
pub(crate) const OPTION_BYTES: usize = 64;
/// Looking an edge up among the known ones.
pub(crate) const EDGE_LOOKUP_STEPS: usize = 16;
/// Visiting a part of a regular expression.
pub(crate) const PATTERN_PART_STEPS: usize = 8;

// The subset construction

/// Visiting a node of the NFA from a subset.
pub(crate) const CLOSURE_NODE_STEPS: usize = 8;
/// Splitting the bytes into ranges for one state.
pub(crate) const STATE_STEPS: usize = 256;
/// Sorting an edge that leaves that state.
pub(crate) const STATE_EDGE_STEPS: usize = 8;
/// One of those ranges.
pub(crate) const RANGE_STEPS: usize = 16;
/// Testing whether an edge covers that range.
pub(crate) const RANGE_EDGE_STEPS: usize = 2;
/// Looking a subset up among the known ones.
pub(crate) const SUBSET_STEPS: usize = 32;
/// Hashing and comparing one of its nodes.
pub(crate) const SUBSET_NODE_STEPS: usize = 2;
/// A new subset with its state and the edge to it, without its nodes.
pub(crate) const NEW_SUBSET_BYTES: usize = 256;
/// Each of those nodes.
pub(crate) const SUBSET_NODE_BYTES: usize = 8;
/// An edge to a subset that is known already.
pub(crate) const DFA_EDGE_BYTES: usize = 64;

// Minimising the DFA

/// A state of the block by which others are split.
pub(crate) const SPLITTER_STATE_STEPS: usize = 16;
/// An edge that leads to that state.
pub(crate) const INCOMING_EDGE_STEPS: usize = 16;
/// Splitting by one block.
pub(crate) const SPLIT_STEPS: usize = 64;
/// Sorting and moving a state that has an edge into that block.
pub(crate) const SPLIT_SOURCE_STEPS: usize = 64;

// Finding the values that were allowed in an answer

/// Testing whether a number, a keyword, a pair of brackets or one character of a string was free.
pub(crate) const FREEDOM_TEST_STEPS: usize = 64;
/// Trying one byte in the search for values.
pub(crate) const SEARCH_BYTE_STEPS: usize = 8;
/// A value that was found, without its bytes.
pub(crate) const FOUND_VALUE_BYTES: usize = 192;
/// The copies of each of those bytes.
pub(crate) const FOUND_VALUE_BYTE_MEMORY: usize = 3;
