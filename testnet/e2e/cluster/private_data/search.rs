//! Searches bytes and directories for values, in the encodings that a node could leak them in.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};

const LZ4_BYTES_MAX: usize = 1 << 20;

/// Values of at least 17 bytes, each with a label `L`.
pub(super) struct ByteSearch<L> {
    /// The encodings of their beginnings, by the first two bytes.
    patterns: Vec<Vec<(Vec<u8>, L)>>,
}

impl<L: Copy + Ord> ByteSearch<L> {
    pub(super) fn new(values: impl IntoIterator<Item = (L, Vec<u8>)>) -> Self {
        let mut patterns = vec![Vec::new(); 1 << 16];
        for (label, value) in values {
            for pattern in encodings(&value) {
                patterns[usize::from(pattern[0]) << 8 | usize::from(pattern[1])]
                    .push((pattern, label));
            }
        }
        Self { patterns }
    }

    /// The labels of the values in `bytes`, and in the LZ4 blocks that begin anywhere in them.
    pub(super) fn in_bytes(&self, bytes: &[u8]) -> BTreeSet<L> {
        let mut found = BTreeSet::new();
        self.add_matches(bytes, &mut found);
        for at in 0..bytes.len().saturating_sub(4) {
            // The length is below 16 MiB, and the first sequence has literals.
            if bytes[at + 3] == 0
                && bytes[at + 4] >= 0x10
                && let Some(block) = decompress(&bytes[at..])
            {
                self.add_matches(&block, &mut found);
            }
        }
        found
    }

    fn add_matches(&self, bytes: &[u8], found: &mut BTreeSet<L>) {
        let mut start = 0;
        for (at, byte) in bytes.iter().enumerate() {
            start = (start << 8 | usize::from(*byte)) & 0xffff;
            for (pattern, label) in &self.patterns[start] {
                if bytes[at.saturating_sub(1)..].starts_with(pattern) {
                    found.insert(*label);
                }
            }
        }
    }

    /// Searches the names and contents of all files below a directory. Paths are relative to it.
    pub(super) fn in_directory(&self, root: &Path) -> BTreeSet<(PathBuf, L)> {
        let mut found = BTreeSet::new();
        let mut paths = vec![root.to_owned()];
        while let Some(path) = paths.pop() {
            let mut labels = self.in_bytes(path.as_os_str().as_bytes());
            let mut read = || -> std::io::Result<()> {
                if path.is_dir() {
                    for entry in std::fs::read_dir(&path)? {
                        paths.push(entry?.path());
                    }
                } else if path.is_file() {
                    labels.extend(self.in_bytes(without_padding(&std::fs::read(&path)?)));
                }
                Ok(())
            };
            // The nodes delete files meanwhile.
            assert!(
                read().err().is_none_or(|error| error.kind() == ErrorKind::NotFound),
                "{path:?}"
            );
            let relative = path.strip_prefix(root).unwrap();
            found.extend(labels.into_iter().map(|label| (relative.to_owned(), label)));
        }
        found
    }
}

/// Raw, hexadecimal, as a list of numbers, and base64 at each of its three alignments.
fn encodings(value: &[u8]) -> Vec<Vec<u8>> {
    let start = &value[..16];
    let list = format!("{start:?}").replace(['[', ']'], "");
    let mut texts = vec![hex::encode(start), hex::encode_upper(start), list.replace(' ', ""), list];
    for part in value.windows(15).take(3) {
        texts.extend([BASE64_STANDARD.encode(part), BASE64_URL_SAFE.encode(part)]);
    }
    texts.into_iter().map(String::into_bytes).chain([start.to_vec()]).collect()
}

/// Cuts off most of the zeroes with which segments are filled before use.
fn without_padding(file: &[u8]) -> &[u8] {
    static PAGE: [u8; 4_096] = [0; 4_096];
    let empty = file.rchunks_exact(PAGE.len()).take_while(|page| *page == PAGE).count();
    &file[..file.len() - empty.saturating_sub(1) * PAGE.len()]
}

/// Decodes an LZ4 block that follows its decoded length. Unlike `lz4_flex`, it need not be told where
/// the block ends, and gives up on other data without allocating that length.
fn decompress(bytes: &[u8]) -> Option<Vec<u8>> {
    fn length(first: u8, rest: &mut &[u8]) -> Option<usize> {
        let mut length = usize::from(first);
        let mut goes_on = first == 15;
        while goes_on {
            let byte = *rest.split_off_first()?;
            length += usize::from(byte);
            goes_on = byte == 255;
        }
        Some(length)
    }
    let (size, mut rest) = bytes.split_first_chunk()?;
    let size = u32::from_le_bytes(*size) as usize;
    let mut block = Vec::new();
    while block.len() < size && size <= LZ4_BYTES_MAX {
        let token = *rest.split_off_first()?;
        let literals = length(token >> 4, &mut rest)?;
        block.extend_from_slice(rest.split_off(..literals)?);
        if block.len() == size {
            return Some(block);
        }
        let offset = u16::from_le_bytes(rest.split_off(..2)?.try_into().ok()?);
        let from = block.len().checked_sub(offset.into()).filter(|_| offset > 0)?;
        for at in from..from + 4 + length(token & 15, &mut rest)? {
            block.push(block[at]);
        }
    }
    None
}

#[test]
fn the_search_finds_each_encoding() {
    let value: Vec<u8> = (0xe0..=0xff).collect();
    let search = ByteSearch::new([((), value.clone())]);
    let shifted = |shift: usize| [&[7; 2][..shift], &value].concat();
    let mut texts = vec![hex::encode(&value), format!("{value:?}")];
    texts.extend((0..3).map(|shift| BASE64_STANDARD.encode(shifted(shift))));
    // Literals have the middle of the value and then its start. A match repeats the middle.
    let compressed =
        [&[28, 0, 0, 0, 0xf4, 1], &value[8..16], &value[..8], &[16, 0, 0x40, 1, 2, 3, 4]].concat();
    for bytes in texts.into_iter().map(String::into_bytes).chain([value.clone(), compressed]) {
        assert_eq!(
            search.in_bytes(&[b"before", &bytes[..], b"after"].concat()).len(),
            1,
            "{bytes:?}"
        );
    }
    assert!(search.in_bytes(&value[1..15]).is_empty());
}
