//! What each step of a tokenizer or template costs, in fuel and in counted memory.
//!
//! A name that ends in `_FUEL` is the fuel for one of what it names, and one in `_BYTES` or
//! `_MEMORY` its counted memory in bytes. `_BYTES_PER_FUEL` is for work that takes less than a unit for
//! a byte. The memory of an item in a [`Buffer`](crate::meter::Buffer) is part of its type.
//!
//! A unit of fuel stands for a nanosecond. The figures are round estimates of that time, and are
//! checked together, not one by one: `text-check measure` times ordinary and hostile requests with
//! published tokenizers and templates, and fails if a unit takes more than 3 ns in any of them.
//! The sandbox allows 5. `.ci/run text` runs that check.
//!
//! Validators attest the fuel of a job, so a changed price needs an upgrade of the chain.

// Memory and buffers

/// A call of the allocator.
pub(crate) const ALLOCATION_FUEL: usize = 100;
/// Added to each buffer: the allocator's own data, and an `Rc` around the buffer.
pub(crate) const ALLOCATION_BYTES: usize = 128;
/// The kernel's work for new pages.
pub(crate) const ALLOCATED_BYTES_PER_FUEL: usize = 2;
/// Adding one item to a buffer, without its bytes.
pub(crate) const PUSH_FUEL: usize = 4;
/// Writing the bytes of that item.
pub(crate) const PUSHED_BYTES_PER_FUEL: usize = 2;
/// Each item of a buffer that is filled with one value.
pub(crate) const FILLED_ITEM_FUEL: usize = 4;
/// Adding a slice to a buffer, without its bytes. Even an empty one pays, so that repeating it
/// ends.
pub(crate) const APPEND_FUEL: usize = 20;
/// Copying the bytes of that slice.
pub(crate) const APPENDED_BYTES_PER_FUEL: usize = 4;

// Opening an image, once for each job

/// The part that does not depend on the image.
pub(crate) const OPEN_FUEL: usize = 200_000;
/// A new process takes a page fault for each part of the tables that a request first touches.
pub(crate) const IMAGE_BYTES_PER_FUEL: usize = 4;
/// Parsing a byte of the image's index, which is JSON.
pub(crate) const INDEX_BYTE_FUEL: usize = 40;
/// Parsing a byte of the chat template.
pub(crate) const TEMPLATE_BYTE_FUEL: usize = 100;

// A row of tokens, and the report of what the model did not get

/// Each text, pair or chat that is encoded, whatever its length.
pub(crate) const CALL_FUEL: usize = 5_000;
/// Copying a token of a prompt that consists of ids.
pub(crate) const GIVEN_TOKEN_FUEL: usize = 10;
/// Each character and each token of a text, among which those that are cut off are marked.
pub(crate) const TRUNCATION_ITEM_FUEL: usize = 10;
/// A token that stays in the row. This also pays for its span and for joining it with others, which
/// have no meter.
pub(crate) const KEPT_TOKEN_FUEL: usize = 300;
/// The id, type and offsets of that token.
pub(crate) const KEPT_TOKEN_BYTES: usize = 40;
/// Following a character of the prompt back to the request.
pub(crate) const UNREAD_PROMPT_CHARACTER_FUEL: usize = 15;
/// Deciding whether a character of the request is reported as unread.
pub(crate) const UNREAD_REQUEST_CHARACTER_FUEL: usize = 30;
/// Visiting a member of the request for that report.
pub(crate) const UNREAD_MEMBER_FUEL: usize = 60;
/// An entry of that report, without its pointer.
pub(crate) const UNREAD_ENTRY_BYTES: usize = 160;
/// Escaping and copying a byte of an entry's JSON pointer.
pub(crate) const POINTER_BYTE_FUEL: usize = 20;
/// The memory for that byte, which takes two if it is escaped.
pub(crate) const POINTER_BYTE_MEMORY: usize = 4;
/// The bytes that an index into a list counts as in a pointer.
pub(crate) const POINTER_INDEX_LENGTH: usize = 8;

// Added tokens and tries

/// Following a character in a trie, without its bytes.
pub(crate) const TRIE_CHARACTER_FUEL: usize = 20;
/// Following one byte in a trie: a binary search among the children of a node.
pub(crate) const TRIE_BYTE_FUEL: usize = 20;
/// An added token that was found in a text.
pub(crate) const ADDED_TOKEN_FUEL: usize = 100;
/// White space that an added token takes from its right side.
pub(crate) const STRIPPED_SPACE_FUEL: usize = 5;
/// Recording that the model does not get a normalised character.
pub(crate) const LOSS_FUEL: usize = 15;
/// Each character of the prompt that it stands for.
pub(crate) const LOST_CHARACTER_FUEL: usize = 2;

// Normalisers and pre-tokenizers

/// Passing a part of a text to the next step, or to the model.
pub(crate) const PRE_TOKENIZER_STEP_FUEL: usize = 50;
/// Rewriting or composing a character of ASCII, which needs no table.
pub(crate) const ASCII_CHARACTER_FUEL: usize = 15;
/// The same for any other character.
pub(crate) const UNICODE_CHARACTER_FUEL: usize = 80;
/// Removing a combining mark, and deciding whether that loses it.
pub(crate) const STRIPPED_MARK_FUEL: usize = 150;
/// Looking up the combining class of a character.
pub(crate) const COMBINING_CLASS_FUEL: usize = 20;
/// A step of sorting adjacent marks.
pub(crate) const MARK_SORT_STEP_FUEL: usize = 20;
/// Applying SentencePiece's table to a text, without its characters.
pub(crate) const GRAPHEME_TEXT_FUEL: usize = 200;
/// Finding the grapheme of a character, and looking both up in that table.
pub(crate) const GRAPHEME_CHARACTER_FUEL: usize = 200;
/// A replacement that the table has.
pub(crate) const REPLACEMENT_FUEL: usize = 100;
/// Finding the end of that replacement and validating it, for each byte.
pub(crate) const REPLACEMENT_BYTE_FUEL: usize = 5;
/// A match of a pattern that splits, or the text between two.
pub(crate) const SPLIT_PART_FUEL: usize = 20;
/// An instruction of a regular expression. Backtracking pays again for each that it repeats.
pub(crate) const INSTRUCTION_FUEL: usize = 15;
/// In addition, the binary search for a character in a class.
pub(crate) const CLASS_TEST_FUEL: usize = 30;
/// In addition, testing whether a character is numeric.
pub(crate) const NUMERIC_TEST_FUEL: usize = 20;
/// In addition, testing a character outside ASCII for each category of punctuation.
pub(crate) const PUNCTUATION_TEST_FUEL: usize = 200;

// Splitting a word into pieces

/// Starting a search for the longest piece.
pub(crate) const PIECE_SEARCH_FUEL: usize = 40;
/// Looking up the token of one byte.
pub(crate) const FALLBACK_BYTE_FUEL: usize = 20;
/// Spelling a character with its prefix and suffix, before it is looked up.
pub(crate) const BPE_CHARACTER_FUEL: usize = 80;
/// Looking up the merge of two adjacent tokens at the start.
pub(crate) const BPE_PAIR_FUEL: usize = 100;
/// Checking that the best candidate for a merge is still valid.
pub(crate) const BPE_CANDIDATE_FUEL: usize = 100;
/// Taking it from the heap, for each level of that.
pub(crate) const BPE_HEAP_LEVEL_FUEL: usize = 25;
/// A merge, after which two new pairs are looked up.
pub(crate) const BPE_MERGE_FUEL: usize = 200;
/// The heap's memory for each token: two candidates of 16 bytes.
pub(crate) const BPE_HEAP_TOKEN_BYTES: usize = 32;
/// Scoring one piece at one position.
pub(crate) const UNIGRAM_STEP_FUEL: usize = 40;

// Templates: evaluation

/// Entering a statement, an expression, an assignment or a scope.
pub(crate) const NODE_FUEL: usize = 80;
/// Comparing the name of a variable or parameter with another, without its bytes.
pub(crate) const NAME_COMPARISON_FUEL: usize = 8;
/// Comparing those bytes.
pub(crate) const NAME_BYTES_PER_FUEL: usize = 8;
/// Turning a value of the request's JSON into one of the template.
pub(crate) const JSON_VALUE_FUEL: usize = 50;
/// Making a value of a text.
pub(crate) const TEXT_VALUE_FUEL: usize = 60;
/// Making a value of a list, tuple or map, without its items.
pub(crate) const LIST_VALUE_FUEL: usize = 60;
/// Reading how deeply each of those items is nested.
pub(crate) const LIST_ITEM_FUEL: usize = 10;

// Templates: comparing and searching

/// Testing two values for equality, without their contents.
pub(crate) const EQUALITY_FUEL: usize = 30;
/// Recording that a character was compared with an equal one.
pub(crate) const RECOGNISED_CHARACTER_FUEL: usize = 10;
/// A character of the shorter of two texts that are ordered.
pub(crate) const ORDERED_CHARACTER_FUEL: usize = 10;
/// Comparing one character in a search.
pub(crate) const MATCHED_CHARACTER_FUEL: usize = 6;
/// Checking whether a match is a caller's spelling of a control token.
pub(crate) const CONTROL_CHECK_FUEL: usize = 100;
/// In addition, for each name of a control token, and once for converting the text that was sought.
pub(crate) const CONTROL_NAME_FUEL: usize = 20;
/// In addition, for each character of that text in each of those passes.
pub(crate) const CONTROL_NAME_CHARACTER_FUEL: usize = 4;

// Templates: filters, tests and methods

/// Finding a filter by its name, and calling it.
pub(crate) const FILTER_FUEL: usize = 150;
/// The same for a test.
pub(crate) const TEST_FUEL: usize = 80;
/// The same for a method.
pub(crate) const METHOD_FUEL: usize = 100;
/// Turning a text into a `String`, such as the name of a filter, without its characters.
pub(crate) const NAME_TEXT_FUEL: usize = 100;
/// Each of those characters.
pub(crate) const NAME_CHARACTER_FUEL: usize = 20;
/// Parsing a text as a float and as an integer, without its bytes.
pub(crate) const NUMBER_PARSING_FUEL: usize = 2_000;
/// Each of those bytes.
pub(crate) const NUMBER_BYTE_FUEL: usize = 50;
/// An item that `select` or `reject` looks at.
pub(crate) const SELECTED_ITEM_FUEL: usize = 50;
/// A step of the binary search with which `sort` places an item.
pub(crate) const SORT_COMPARISON_FUEL: usize = 50;
/// Inserting that item.
pub(crate) const SORT_INSERTION_FUEL: usize = 100;
/// Each item that moves to make room for it.
pub(crate) const SORT_MOVED_ITEM_FUEL: usize = 5;
/// Each text that `startswith` or `endswith` tries.
pub(crate) const AFFIX_FUEL: usize = 20;
/// A character that `strip` looks at.
pub(crate) const STRIP_CHARACTER_FUEL: usize = 15;
/// A character of a text that is split.
pub(crate) const SPLIT_CHARACTER_FUEL: usize = 10;
/// A character of a text that is indented.
pub(crate) const INDENT_CHARACTER_FUEL: usize = 10;
/// Testing whether a character ends a word.
pub(crate) const CAPITALIZE_CHARACTER_FUEL: usize = 40;
/// Converting a character to upper case.
pub(crate) const UPPERCASE_CHARACTER_FUEL: usize = 60;
/// Converting a text to lower case, without its characters. The setting `lowercase` pays this too.
pub(crate) const LOWERCASE_FUEL: usize = 200;
/// Each of those characters. It is converted twice: in its context, and alone to keep its origin.
pub(crate) const LOWERCASE_CHARACTER_FUEL: usize = 100;

// Templates: printing

/// Printing a value as Python's `repr` does, without its contents.
pub(crate) const REPR_FUEL: usize = 150;
/// In place of that, finding the shortest digits of a float.
pub(crate) const FLOAT_REPR_FUEL: usize = 2_000;
/// A character of a text that is printed with `repr`, which searches it for quotes and tests its
/// category.
pub(crate) const REPR_CHARACTER_FUEL: usize = 60;
/// Printing a value as JSON, without its contents.
pub(crate) const TOJSON_VALUE_FUEL: usize = 80;
/// A character that is printed between quotes.
pub(crate) const QUOTED_CHARACTER_FUEL: usize = 10;
/// Formatting a byte of an escape sequence.
pub(crate) const ESCAPE_BYTE_FUEL: usize = 30;
/// A character of the format of `strftime_now`.
pub(crate) const DATE_FORMAT_CHARACTER_FUEL: usize = 100;
