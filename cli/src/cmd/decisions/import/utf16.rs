//! [`Utf16Reader`]: Windows PowerShell saves the output of a command as UTF-16.

use std::io::{self, BufRead, Cursor, Read};

/// Gives UTF-8. What is no character becomes U+FFFD, with which no proof verifies.
pub(super) struct Utf16Reader<R> {
    inner: R,
    unit: fn([u8; 2]) -> u16,
    /// The bytes of a character whose end has not been read yet.
    unfinished: Vec<u8>,
    decoded: Cursor<String>,
}

impl<R: BufRead> Utf16Reader<R> {
    pub(super) fn new(inner: R, unit: fn([u8; 2]) -> u16) -> Self {
        Self { inner, unit, unfinished: Vec::new(), decoded: Cursor::default() }
    }

    /// Returns `false` at the end.
    fn decode_more(&mut self) -> io::Result<bool> {
        let more = self.inner.fill_buf()?;
        let count = more.len();
        self.unfinished.extend_from_slice(more);
        self.inner.consume(count);
        let mut units =
            Vec::from_iter(self.unfinished.as_chunks().0.iter().copied().map(self.unit));
        let is_high_surrogate = |unit: &mut u16| (0xd800..0xdc00).contains(unit);
        units.pop_if(is_high_surrogate);
        self.unfinished.drain(..2 * units.len());
        self.decoded = Cursor::new(String::from_utf16_lossy(&units));
        Ok(count > 0)
    }
}

impl<R: BufRead> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty() {
            if !self.decode_more()? {
                return Ok(0);
            }
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[test]
    fn a_character_may_span_reads() {
        let text = "\u{feff}Größe \u{1f512}\r\n";
        let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
        for capacity in 1..8 {
            let inner = BufReader::with_capacity(capacity, bytes.as_slice());
            let read = io::read_to_string(Utf16Reader::new(inner, u16::from_be_bytes));
            assert_eq!(read.unwrap(), text);
        }
    }
}
