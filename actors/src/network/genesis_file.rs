//! Serves the genesis file to peers, as a blob whose key is the chain's id. So a new node can join
//! through the peer-to-peer port alone. The file is read from disk, because the genesis of a
//! successor chain can be gigabytes in size.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use palisade_net::{BlobChunk, BlobRequest, CHUNK_BYTES};
use palisade_protocol::digest::ChainId;

#[derive(Debug)]
pub(crate) struct ServedGenesis {
    pub(crate) chain: ChainId,
    pub(crate) path: PathBuf,
}

impl ServedGenesis {
    /// `None` if the request is for another blob, or for bytes that the file does not have.
    pub(crate) fn chunk(&self, BlobRequest { key, offset }: BlobRequest) -> Option<BlobChunk> {
        if key != self.chain.0 {
            return None;
        }
        let file = File::open(&self.path).ok()?;
        let size = file.metadata().ok()?.len();
        let left = usize::try_from(size.checked_sub(offset)?).unwrap_or(usize::MAX);
        let mut bytes = vec![0; left.min(CHUNK_BYTES)];
        file.read_exact_at(&mut bytes, offset).ok()?;
        Some(BlobChunk { size, bytes })
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;

    use super::*;

    #[test]
    fn a_long_genesis_is_served_in_chunks() {
        let bytes = [vec![1; CHUNK_BYTES], vec![2; 3]].concat();
        let file = tempfile::NamedTempFile::new().unwrap();
        let chain = ChainId::of_genesis(&bytes);
        std::fs::write(&file, &bytes).unwrap();
        let genesis = ServedGenesis { chain, path: file.path().to_owned() };
        let at = |offset| genesis.chunk(BlobRequest { key: chain.0, offset });
        let size = bytes.len() as u64;
        assert_eq!(at(0), Some(BlobChunk { size, bytes: vec![1; CHUNK_BYTES] }));
        assert_eq!(at(size - 3), Some(BlobChunk { size, bytes: vec![2; 3] }));
        assert_eq!(at(u64::MAX), None);
        assert_eq!(genesis.chunk(BlobRequest { key: Digest::ZERO, offset: 0 }), None);
    }
}
