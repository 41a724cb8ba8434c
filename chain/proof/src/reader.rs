//! Decodes the parts of a proof, in memory that is proportional to their length.

use palisade_primitives::codec::{Canonical, decode_within};

/// The most that a forged length can allocate. A card of empty labels needs the most, up to 384 KiB.
const ALLOCATION_BYTES_MAX: usize = 1 << 20;

/// Decodes a part whose length is limited.
pub(crate) fn decode<T: Canonical>(bytes: &[u8]) -> Option<T> {
    decode_within::<T, ALLOCATION_BYTES_MAX>(bytes).ok()
}

/// Reads the canonical encoding of a part of any length. It allocates only for what it has read.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    pub(crate) fn bool(&mut self) -> Option<bool> {
        self.array().filter(|[byte]| *byte <= 1).map(|[byte]| byte == 1)
    }

    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(u64::from_be_bytes(self.array()?)).ok()?;
        self.0.split_off(..length)
    }

    pub(crate) fn string(&mut self) -> Option<String> {
        str::from_utf8(self.bytes()?).ok().map(str::to_owned)
    }

    pub(crate) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..u64::from_be_bytes(self.array()?)).map(|_| item(self)).collect()
    }

    /// Returns `value` if all bytes have been read.
    pub(crate) fn finish<T>(self, value: T) -> Option<T> {
        self.0.is_empty().then_some(value)
    }
}
