//! [`Buffer`], the storage of a tensor's elements and of packed weights.

use std::ops::Deref;
use std::sync::Arc;

/// [`Buffer::drain`] frees a larger buffer in pieces of this size.
const PIECE_BYTES: usize = 32 << 20;

/// Elements on the heap or in an [`Image`](crate::Image). Clones share them.
#[derive(Debug)]
pub struct Buffer<T: 'static>(Storage<T>);

#[derive(Debug)]
enum Storage<T: 'static> {
    Heap(Arc<Vec<T>>),
    Image(&'static [T]),
}

impl<T> Buffer<T> {
    /// The elements.
    #[must_use]
    #[inline(always)]
    pub fn as_slice(&self) -> &[T] {
        match &self.0 {
            Storage::Heap(elements) => elements,
            Storage::Image(elements) => elements,
        }
    }

    pub(crate) fn in_image(elements: &'static [T]) -> Self {
        Self(Storage::Image(elements))
    }

    /// Whether anything else can read these elements, so that they must not be overwritten.
    pub(crate) fn is_shared(&self) -> bool {
        match &self.0 {
            Storage::Heap(elements) => Arc::strong_count(elements) > 1,
            Storage::Image(_) => true,
        }
    }

    /// Equal for clones. Other buffers have other addresses, unless they are empty and in an image.
    pub(crate) fn address(&self) -> usize {
        match &self.0 {
            Storage::Heap(elements) => Arc::as_ptr(elements).addr(),
            Storage::Image(elements) => elements.as_ptr().addr(),
        }
    }

    /// Passes all elements to `consume` in order, in pieces whose lengths are multiples of `multiple`, except
    /// for the last. Unless the buffer is shared, each piece is freed before the next, so that converting a
    /// large buffer takes little more memory than the result.
    pub(crate) fn drain(self, multiple: usize, mut consume: impl FnMut(&[T])) {
        let piece = (PIECE_BYTES / size_of::<T>()).next_multiple_of(multiple.max(1));
        let mut elements = match self.try_unwrap() {
            Ok(elements) if elements.len() > piece => elements,
            Ok(elements) => return consume(&elements),
            Err(shared) => return consume(&shared),
        };
        // An allocation can shrink only at its end.
        elements.reverse();
        while !elements.is_empty() {
            let rest = elements.len().saturating_sub(piece);
            elements[rest..].reverse();
            consume(&elements[rest..]);
            elements.truncate(rest);
            elements.shrink_to_fit();
        }
    }

    /// Takes the elements without copying them, unless they are shared.
    pub(crate) fn try_unwrap(self) -> Result<Vec<T>, Self> {
        match self.0 {
            Storage::Heap(elements) => {
                Arc::try_unwrap(elements).map_err(|shared| Self(Storage::Heap(shared)))
            }
            Storage::Image(_) => Err(self),
        }
    }
}

impl<T> Deref for Buffer<T> {
    type Target = [T];

    #[inline(always)]
    fn deref(&self) -> &[T] {
        self.as_slice()
    }
}

impl<T> From<Vec<T>> for Buffer<T> {
    fn from(elements: Vec<T>) -> Self {
        Self(Storage::Heap(Arc::new(elements)))
    }
}

impl<T> FromIterator<T> for Buffer<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Vec::from_iter(elements).into()
    }
}

impl<T> Clone for Buffer<T> {
    fn clone(&self) -> Self {
        Self(match &self.0 {
            Storage::Heap(elements) => Storage::Heap(Arc::clone(elements)),
            Storage::Image(elements) => Storage::Image(elements),
        })
    }
}

impl<T: PartialEq> PartialEq for Buffer<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_buffer_is_drained_in_order_and_in_whole_multiples() {
        let buffer: Buffer<[u64; 8_192]> = (0..1_100).map(|at| [at; 8_192]).collect();
        let mut lengths = Vec::new();
        let mut seen = Vec::new();
        buffer.drain(100, |piece| {
            lengths.push(piece.len());
            seen.extend(piece.iter().map(|element| element[0]));
        });
        assert_eq!((lengths, seen), (vec![600, 500], (0..1_100).collect()));
    }
}
