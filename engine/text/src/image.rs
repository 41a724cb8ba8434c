//! The flat tables of an image, which a runner uses where they are mapped, without parsing them.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::narrow;

/// Stands for no value in a table.
pub(crate) const NONE: u32 = u32::MAX;
/// The largest published vocabularies need about a million nodes.
const NODES_MAX: usize = 1 << 22;

/// The start and end of a table in the image.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ImageTable(usize, usize);

impl ImageTable {
    pub(crate) fn write_bytes(image: &mut Vec<u8>, bytes: &[u8]) -> Self {
        image.extend_from_slice(bytes);
        Self(image.len() - bytes.len(), image.len())
    }

    pub(crate) fn write_numbers(image: &mut Vec<u8>, numbers: &[u32]) -> Self {
        let start = image.len();
        image.resize(start + 4 * numbers.len(), 0);
        let cells = image[start..].as_chunks_mut().0;
        let mut at = 0;
        while at < numbers.len() {
            cells[at] = numbers[at].to_le_bytes();
            at += 1;
        }
        Self(start, image.len())
    }

    #[inline]
    pub(crate) fn bytes(self, image: &[u8]) -> &[u8] {
        &image[self.0..self.1]
    }

    #[inline]
    pub(crate) fn numbers(self, image: &[u8]) -> Numbers<'_> {
        Numbers(self.bytes(image).as_chunks().0)
    }
}

/// Little-endian numbers at any alignment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Numbers<'a>(&'a [[u8; 4]]);

impl Numbers<'_> {
    #[inline]
    pub(crate) fn len(self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(crate) fn at(self, index: usize) -> u32 {
        u32::from_le_bytes(self.0[index])
    }

    /// The first index in `low..high` whose number is above `bound`, or else `high`. They must be sorted.
    #[inline]
    pub(crate) fn first_above(self, mut low: usize, mut high: usize, bound: u32) -> usize {
        while low < high {
            let middle = (low + high) / 2;
            if self.at(middle) <= bound {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

/// A list of byte strings.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Strings {
    bytes: ImageTable,
    bounds: ImageTable,
}

impl Strings {
    /// `append` adds the string with an index to the image.
    pub(crate) fn write(
        image: &mut Vec<u8>,
        count: usize,
        append: &dyn Fn(usize, &mut Vec<u8>),
    ) -> Self {
        let start = image.len();
        let mut bounds = vec![0];
        for index in 0..count {
            append(index, image);
            bounds.push(narrow(image.len() - start));
        }
        Self {
            bytes: ImageTable(start, image.len()),
            bounds: ImageTable::write_numbers(image, &bounds),
        }
    }

    /// Empty for an index beyond the list.
    #[inline]
    pub(crate) fn get(self, image: &[u8], index: u32) -> &[u8] {
        let bounds = self.bounds.numbers(image);
        let index = index as usize;
        if index + 1 >= bounds.len() {
            return &[];
        }
        &self.bytes.bytes(image)[bounds.at(index) as usize..bounds.at(index + 1) as usize]
    }
}

/// Sorts by bytes and then by value. Comparing the first bytes as one number is much faster.
pub(crate) fn sorted<'a>(entries: &[(&'a [u8], u32)]) -> Vec<(&'a [u8], u32)> {
    let keys = entries.iter().zip(0_u32..).map(|((bytes, _), index)| {
        let mut key = [0; 16];
        let length = bytes.len().min(12);
        key[..length].copy_from_slice(&bytes[..length]);
        u128::from_be_bytes(key) | u128::from(index)
    });
    let mut keys = Vec::from_iter(keys);
    let mut sorted = Vec::with_capacity(entries.len());
    keys.sort_unstable();
    let mut start = 0;
    for (at, key) in keys.iter().enumerate() {
        sorted.push(entries[(key & 0xffff_ffff) as usize]);
        if at + 1 == keys.len() || keys[at + 1] >> 32 != key >> 32 {
            sorted[start..].sort_unstable();
            start = at + 1;
        }
    }
    sorted
}

/// A map from byte strings to numbers. Unlike a hash table, it has no slow case that a file could choose.
///
/// Its nodes are in breadth-first order. Each is two numbers: its first child times 256 plus its byte,
/// and its value. A node's children end where those of the next node begin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trie<'a>(pub(crate) Numbers<'a>);

impl Trie<'_> {
    pub(crate) const ROOT: usize = 0;

    /// `entries` are [`sorted`]. Of equal keys, the last counts.
    pub(crate) fn write(
        image: &mut Vec<u8>,
        entries: &[(&[u8], u32)],
    ) -> Result<ImageTable, String> {
        let mut numbers = Vec::new();
        let mut count = 1;
        let mut queue = VecDeque::from([(0, entries.len(), 0, 0)]);
        while let Some((mut start, end, depth, byte)) = queue.pop_front() {
            let mut value = NONE;
            while start < end && entries[start].0.len() == depth {
                value = entries[start].1;
                start += 1;
            }
            numbers.push(narrow(count) << 8 | u32::from(byte));
            numbers.push(value);
            while start < end {
                let first = start;
                let byte = entries[start].0[depth];
                while start < end && entries[start].0[depth] == byte {
                    start += 1;
                }
                queue.push_back((first, start, depth + 1, byte));
                count += 1;
            }
            if count > NODES_MAX {
                return Err(format!("its tokens have more than {NODES_MAX} different prefixes"));
            }
        }
        numbers.push(narrow(count) << 8);
        Ok(ImageTable::write_numbers(image, &numbers))
    }

    /// Removes the value of a node from the trie in `table`.
    pub(crate) fn clear(image: &mut [u8], table: ImageTable, node: usize) {
        image[table.0 + 8 * node + 4..][..4].copy_from_slice(&NONE.to_le_bytes());
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0.len() == 3
    }

    pub(crate) fn descend(self, mut node: usize, mut bytes: &[u8]) -> Option<usize> {
        while let [byte, rest @ ..] = bytes {
            let mut low = self.0.at(2 * node) as usize >> 8;
            let mut high = self.0.at(2 * node + 2) as usize >> 8;
            loop {
                if low == high {
                    return None;
                }
                node = (low + high) / 2;
                match self.0.at(2 * node).to_le_bytes()[0] {
                    found if found < *byte => low = node + 1,
                    found if found > *byte => high = node,
                    _ => break,
                }
            }
            bytes = rest;
        }
        Some(node)
    }

    #[inline]
    pub(crate) fn value(self, node: usize) -> Option<u32> {
        let value = self.0.at(2 * node + 1);
        if value == NONE { None } else { Some(value) }
    }

    pub(crate) fn get(self, key: &str) -> Option<u32> {
        self.value(self.descend(Self::ROOT, key.as_bytes())?)
    }
}
