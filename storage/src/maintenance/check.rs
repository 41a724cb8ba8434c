//! Finds out whether the copy of a data directory is whole.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::units::Height;
use sha2::{Digest as _, Sha256};

use crate::blocks::{self, BlockGap, BlockLog};
use crate::file_system::OsFileSystem;
use crate::home::io_error;
use crate::paths::{AUDIT, BLOCKS, HISTORY, SNAPSHOTS, STATEMENTS, SegmentSizes};
use crate::record::{Damage, read_undamaged};
use crate::{archive, audit, history, snapshots};

const READ_BYTES: usize = 1 << 20;

/// The blocks that a restore of a copy gives.
#[derive(Debug, Default)]
pub struct CopiedBlocks {
    pub height: Height,
    pub gaps: Vec<BlockGap>,
}

/// Opens the result of [`super::back_up`] as a node would, which removes a block that was just being written.
///
/// # Errors
/// If blocks or snapshots are damaged. That can be the node's own damage, or a file that it changed while that
/// was copied.
pub fn finish_copy(
    copy: &Path,
    chain: ChainId,
    segments: SegmentSizes,
) -> Result<CopiedBlocks, Damage> {
    check_snapshots(copy, chain)?;
    let dir = copy.join(BLOCKS);
    if !dir.exists() {
        return Ok(CopiedBlocks::default());
    }
    let (log, report) = BlockLog::open(Arc::new(OsFileSystem), &dir, chain, segments.blocks)
        .map_err(|error| io_error("open", &dir)(io::Error::other(error)))?;
    if let Some(segment) = report.set_aside.first() {
        return Err(Damage::Content(segment.clone()));
    }
    let height = log.reader().tip().map_or(Height::ZERO, |tip| tip.height);
    Ok(CopiedBlocks { height, gaps: log.reader().gaps_through(height) })
}

/// Checks blocks, snapshots, statements and the audit log by their own checksums, and returns the height of the
/// last block. Changes nothing. Tiles have no checksum, but a node compares each with its state.
///
/// # Errors
/// The first damage.
pub fn check_records(copy: &Path, chain: ChainId) -> Result<Height, Damage> {
    let tip = blocks::undamaged_tip(&copy.join(BLOCKS), chain)?;
    if !copy.join(BLOCKS).exists() && history::checkpoint_in(&copy.join(HISTORY)).is_some() {
        return Err(Damage::Missing(copy.join(BLOCKS)));
    }
    check_snapshots(copy, chain)?;
    // Snapshots are copied before the blocks.
    let newest = snapshots::list(&copy.join(SNAPSHOTS), &chain).pop();
    if let Some(snapshot) = newest.filter(|snapshot| snapshot.height > tip) {
        return Err(Damage::Blocks { first: tip.next(), last: snapshot.height });
    }
    let statements = copy.join(STATEMENTS);
    if let Some(page) = archive::find_damaged(&statements).map_err(io_error("read", &statements))? {
        return Err(Damage::Content(page));
    }
    read_undamaged(&copy.join(AUDIT), audit::log::identity(chain), |_| ())?;
    Ok(tip)
}

fn check_snapshots(copy: &Path, chain: ChainId) -> Result<(), Damage> {
    snapshots::find_damaged(&copy.join(SNAPSHOTS), &chain).map(Damage::Content).map_or(Ok(()), Err)
}

/// The length and the SHA-256 of the file at `path`, or of each file below it. `progress` gets the number of
/// bytes read so far.
///
/// # Errors
/// If a file cannot be read, or is no regular file.
pub fn file_hashes(
    path: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<BTreeMap<PathBuf, (u64, Digest)>, Damage> {
    let mut hashes = BTreeMap::new();
    let mut total_bytes = 0;
    let mut pending = Vec::from_iter(path.exists().then(|| path.to_owned()));
    while let Some(path) = pending.pop() {
        let metadata = fs::metadata(&path).map_err(io_error("read", &path))?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path).map_err(io_error("list", &path))? {
                pending.push(entry.map_err(io_error("list", &path))?.path());
            }
        } else if metadata.is_file() {
            let hash = hash_file(&path).map_err(io_error("read", &path))?;
            hashes.insert(path, (metadata.len(), hash));
            total_bytes += metadata.len();
            progress(total_bytes);
        } else {
            return Err(Damage::Content(path));
        }
    }
    Ok(hashes)
}

fn hash_file(path: &Path) -> io::Result<Digest> {
    let mut reader = BufReader::with_capacity(READ_BYTES, File::open(path)?);
    let mut hasher = Sha256::new();
    while let bytes @ [_, ..] = reader.fill_buf()? {
        hasher.update(bytes);
        let length = bytes.len();
        reader.consume(length);
    }
    Ok(Digest(hasher.finalize().into()))
}
