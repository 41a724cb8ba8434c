//! [`JobFile`]: the one file from which the proofs of a job's requests are cut.
//!
//! ```text
//! count ‖ (start ‖ length)* ‖ the members that all proofs share ‖ (the other members of a proof)*
//! ```
//! The numbers are big-endian `u64`, and locate those `count` sections. A request's section has its own
//! salts and the hashes beside its leaf, and the job's secret is nowhere. So once a section is erased,
//! only a salted hash of its request remains.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};

use serde_json::value::RawValue;

const NUMBER_BYTES: u64 = 8;
const ENTRY_BYTES: u64 = 2 * NUMBER_BYTES;

/// A file on disk, or bytes in memory.
pub(super) trait Storage: Read + Write + Seek {}
impl<T: Read + Write + Seek> Storage for T {}

pub(super) struct JobFile<'a> {
    storage: &'a mut dyn Storage,
    /// Start and length. The length is 0 for a request that is not kept.
    sections: Vec<(u64, u64)>,
}

type Members<'a> = BTreeMap<&'a str, &'a RawValue>;

/// `job` is the proof file without any request. `proofs` has the file for each index, or `None` for a
/// request that is not to be kept.
pub(super) fn create(
    job: &[u8],
    proofs: impl ExactSizeIterator<Item = Option<Vec<u8>>>,
) -> io::Result<Vec<u8>> {
    let (shared, count) = (serde_json::from_slice::<Members<'_>>(job)?, proofs.len() as u64 + 1);
    let (mut file, mut header) = (Cursor::new(Vec::new()), count.to_be_bytes().to_vec());
    file.set_position(NUMBER_BYTES + count * ENTRY_BYTES);
    let mut append = |members: &Members<'_>| {
        let start = file.position();
        members.iter().try_for_each(|(name, value)| write!(file, ",\"{name}\":{value}"))?;
        header.write_all([start, file.position() - start].map(u64::to_be_bytes).as_flattened())
    };
    append(&shared)?;
    for proof in proofs {
        let mut own: Members<'_> = serde_json::from_slice(proof.as_deref().unwrap_or(b"{}"))?;
        own.retain(|name, _| !shared.contains_key(name));
        append(&own)?;
    }
    file.rewind()?;
    file.write_all(&header)?;
    Ok(file.into_inner())
}

impl<'a> JobFile<'a> {
    pub(super) fn open(storage: &'a mut dyn Storage) -> io::Result<Self> {
        let (mut count, mut entries) = ([0; 8], Vec::new());
        storage.read_exact(&mut count)?;
        let length = u32::try_from(u64::from_be_bytes(count)).map_err(io::Error::other)?;
        storage.take(u64::from(length) * ENTRY_BYTES).read_to_end(&mut entries)?;
        let section = |[start, length]: &[[u8; 8]; 2]| {
            (u64::from_be_bytes(*start), u64::from_be_bytes(*length))
        };
        let sections = entries.as_chunks().0.as_chunks().0.iter().map(section).collect();
        Ok(Self { storage, sections })
    }

    /// The index of each request that is kept, with the length of its section.
    pub(super) fn requests(&self) -> impl Iterator<Item = (u32, u64)> {
        let lengths = self.sections.iter().skip(1).map(|(_, length)| *length);
        (0..).zip(lengths).filter(|(_, length)| *length > 0)
    }

    /// A proof file, whose members are in another order than usual.
    pub(super) fn proof(&mut self, index: u32) -> io::Result<Option<Vec<u8>>> {
        let Some(own) = self.section(index) else { return Ok(None) };
        let mut proof = Vec::new();
        for (start, length) in [self.sections[0], own] {
            self.storage.seek(SeekFrom::Start(start))?;
            self.storage.take(length).read_to_end(&mut proof)?;
        }
        proof.push(b'}');
        // Each member begins with a comma.
        proof[0] = b'{';
        Ok(Some(proof))
    }

    /// Overwrites a request. Its entry goes last, so that it can be erased again after a crash.
    pub(super) fn erase(&mut self, index: u32) -> io::Result<()> {
        let Some(own) = self.section(index) else { return Ok(()) };
        let entry = (NUMBER_BYTES + (u64::from(index) + 1) * ENTRY_BYTES, ENTRY_BYTES);
        for (start, length) in [own, entry] {
            self.storage.seek(SeekFrom::Start(start))?;
            io::copy(&mut io::repeat(0).take(length), self.storage)?;
        }
        self.sections[index as usize + 1] = (0, 0);
        Ok(())
    }

    fn section(&self, index: u32) -> Option<(u64, u64)> {
        self.sections.get(index as usize + 1).copied().filter(|(_, length)| *length > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_erased_request_leaves_nothing_and_the_others_whole() {
        let proof =
            |name: &str| Some(format!(r#"{{"path":"common","request":"{name}"}}"#).into_bytes());
        let proofs = [proof("alice"), None, proof("bob")].into_iter();
        let mut bytes = Cursor::new(create(br#"{"path": "common"}"#, proofs).unwrap());
        let mut file = JobFile::open(&mut bytes).unwrap();
        assert_eq!(file.proof(0).unwrap(), proof("alice"));
        file.erase(0).unwrap();

        bytes.rewind().unwrap();
        let mut file = JobFile::open(&mut bytes).unwrap();
        assert_eq!(
            [0, 1, 2, 3].map(|at| file.proof(at).unwrap()),
            [None, None, proof("bob"), None]
        );
        let text = String::from_utf8_lossy(bytes.get_ref());
        assert_eq!(["alice", "common"].map(|word| text.matches(word).count()), [0, 1]);
    }
}
