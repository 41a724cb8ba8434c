//! [`JobFile`]: stores the proofs of all requests of a job in one file, with their common part only
//! once.
//!
//! ```text
//! model root ‖ count ‖ (start ‖ length ‖ hash of the reference)* ‖ job part ‖ (request part)*
//! ```
//! The numbers are big-endian `u64`, and locate those `count` parts of a proof file. A request's part has
//! its own salts and the hashes beside its leaf, and the job's secret is nowhere. So once a part is erased,
//! only a salted hash of its request remains.

use std::io::{self, Read, Seek, SeekFrom, Write};

use palisade_protocol::digest::{Digest, sha256};

const HEAD_BYTES: usize = 32 + 8;
const ENTRY_BYTES: usize = 8 + 8 + 32;

/// A file on disk, or bytes in memory.
pub(super) trait Storage: Read + Write + Seek {}
impl<T: Read + Write + Seek> Storage for T {}

pub(super) struct JobFile<'a> {
    storage: &'a mut dyn Storage,
    pub(super) model: Digest,
    entries: Vec<u8>,
}

/// The length is 0 for a request that is not kept.
pub(super) struct Entry {
    start: u64,
    pub(super) length: u64,
    pub(super) reference: Digest,
}

/// What a listing compares, without reading the requests.
pub(super) fn hash_of(reference: Option<&str>) -> Digest {
    reference.map_or(Digest::ZERO, |text| sha256(text.as_bytes()))
}

/// `requests` has the part of the proof and the hash of the reference for each index. Both are empty for a
/// request that is not to be kept.
pub(super) fn create(model: Digest, job: String, requests: Vec<(String, Digest)>) -> Vec<u8> {
    let parts = Vec::from_iter([(job, Digest::ZERO)].into_iter().chain(requests));
    let count = parts.len() as u64;
    let (mut file, mut start) = (
        [&model.0[..], &count.to_be_bytes()].concat(),
        (HEAD_BYTES + parts.len() * ENTRY_BYTES) as u64,
    );
    for (text, reference) in &parts {
        file.extend_from_slice([start, text.len() as u64].map(u64::to_be_bytes).as_flattened());
        file.extend_from_slice(&reference.0);
        start += text.len() as u64;
    }
    parts.into_iter().for_each(|(text, _)| file.extend_from_slice(text.as_bytes()));
    file
}

impl<'a> JobFile<'a> {
    pub(super) fn open(storage: &'a mut dyn Storage) -> io::Result<Self> {
        let (mut model, mut count, mut entries) = (Digest::ZERO, [0; 8], Vec::new());
        storage.read_exact(&mut model.0)?;
        storage.read_exact(&mut count)?;
        let count = u32::try_from(u64::from_be_bytes(count)).map_err(io::Error::other)?;
        storage.take(u64::from(count) * ENTRY_BYTES as u64).read_to_end(&mut entries)?;
        Ok(Self { storage, model, entries })
    }

    /// The requests that are kept, by their index.
    pub(super) fn requests(&self) -> impl Iterator<Item = (u32, Entry)> {
        let indices = (0..).take(self.entries.len() / ENTRY_BYTES);
        indices.filter_map(|index| Some((index, self.request(index)?)))
    }

    pub(super) fn proof(&mut self, index: u32) -> io::Result<Option<Vec<u8>>> {
        let Some((own, job)) = self.request(index).zip(self.entry(0)) else { return Ok(None) };
        let mut proof = Vec::new();
        for Entry { start, length, .. } in [own, job] {
            self.storage.seek(SeekFrom::Start(start))?;
            self.storage.take(length).read_to_end(&mut proof)?;
        }
        Ok(Some(proof))
    }

    /// Overwrites a request. Its entry goes last, so that it can be erased again after a crash.
    pub(super) fn erase(&mut self, index: u32) -> io::Result<()> {
        let Some(own) = self.request(index) else { return Ok(()) };
        let offset = (index as usize + 1) * ENTRY_BYTES;
        for (start, length) in
            [(own.start, own.length), ((HEAD_BYTES + offset) as u64, ENTRY_BYTES as u64)]
        {
            self.storage.seek(SeekFrom::Start(start))?;
            io::copy(&mut io::repeat(0).take(length), self.storage)?;
        }
        self.entries[offset..][..ENTRY_BYTES].fill(0);
        Ok(())
    }

    fn request(&self, index: u32) -> Option<Entry> {
        self.entry(index as usize + 1).filter(|entry| entry.length > 0)
    }

    fn entry(&self, at: usize) -> Option<Entry> {
        let (start, rest) = self.entries.get(at * ENTRY_BYTES..)?.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (start, length) = (u64::from_be_bytes(*start), u64::from_be_bytes(*length));
        Some(Entry { start, length, reference: Digest(*rest.first_chunk()?) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_erased_request_leaves_nothing_and_the_others_whole() {
        let part = |name: &str| (name.to_owned(), hash_of(Some(name)));
        let requests = vec![part("alice"), Default::default(), part("bob")];
        let mut bytes = io::Cursor::new(create(Digest::ZERO, " common".to_owned(), requests));
        let mut file = JobFile::open(&mut bytes).unwrap();
        assert_eq!(file.proof(0).unwrap().unwrap(), b"alice common");
        file.erase(0).unwrap();

        bytes.rewind().unwrap();
        let mut file = JobFile::open(&mut bytes).unwrap();
        let proofs = [0, 1, 2, 3].map(|at| file.proof(at).unwrap());
        assert_eq!(proofs, [None, None, Some(b"bob common".to_vec()), None]);
        let count =
            |part: &[u8]| bytes.get_ref().windows(part.len()).filter(|it| *it == part).count();
        assert_eq!([&b"alice"[..], &part("alice").1.0, b"common"].map(count), [0, 0, 1]);
    }
}
