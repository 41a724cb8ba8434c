//! The writes of [`BlobStore`]: chunks, and the manifests that make files of them.
//!
//! An upload or download has three steps: [`BlobStore::put_manifest`] lists the chunks to send,
//! [`BlobStore::put_chunk`] stores each of them, and `put_manifest` again assembles the file.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::sync::Arc;

use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{FileDigest, InputManifest, ManifestError, ModelManifest};
use parking_lot::MutexGuard;
use sha2::{Digest as _, Sha256};

use super::catalog::{BlobCatalog, BlobKey, StoredChunk, StoredManifest, counted_bytes};
use super::files::TemporaryFile;
use super::store::chunk_length;
use super::{
    BlobClass, BlobError, BlobStore, CHUNK_BYTES, ChunkSender, io_error, is_chunk_with_key,
};

/// Number of chunks in all [`Announcements`]. A file with more than half as many is not recorded.
const ANNOUNCED_CHUNKS_MAX: usize = 16_384;
/// An assembly syncs after this many chunks. One sync of gigabytes would delay those of consensus.
const SYNC_INTERVAL_CHUNKS: usize = 64;

/// A manifest that follows the rules of its type.
#[derive(Debug)]
pub(super) struct CheckedManifest {
    pub(super) class: BlobClass,
    pub(super) root: Digest,
    pub(super) file: Arc<FileDigest>,
    pub(super) length: usize,
}

impl CheckedManifest {
    /// If the bytes decode as neither type, the intended one is unknown, so the error gives both
    /// reasons.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, BlobError> {
        let broken_rule = |error: ManifestError| BlobError::InvalidManifest(error.to_string());
        let checked =
            |class, root, file| Self { class, root, file: Arc::new(file), length: bytes.len() };
        let not_a_model = match decode_canonical::<ModelManifest>(bytes) {
            Ok(model) => {
                model.check().map_err(broken_rule)?;
                return Ok(checked(BlobClass::Model, model.root(), model.file));
            }
            Err(error) => error,
        };
        let input = decode_canonical::<InputManifest>(bytes).map_err(|not_an_input| {
            BlobError::InvalidManifest(format!(
                "invalid for a model ({not_a_model}) and for an input ({not_an_input})"
            ))
        })?;
        input.check().map_err(broken_rule)?;
        Ok(checked(BlobClass::Input, input.root(), input.bundle))
    }

    pub(super) const fn mismatch(&self) -> BlobError {
        BlobError::ManifestMismatch { root: self.root }
    }
}

/// Where the file of a manifest that is being stored comes from.
enum FileSource<'a> {
    /// Another manifest of this store has the same file.
    Stored,
    Chunks(&'a [StoredChunk]),
    /// See [`BlobStore::link_model`].
    Linked(TemporaryFile),
}

/// The files for which senders were told to send chunks, oldest first.
///
/// Files that one client uploads side by side often have equal chunks. Without this list, a new
/// file would count on the copy that was sent for another. If an entry is dropped, that can happen,
/// and the other file is then told to send the chunk again.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    files: VecDeque<(ChunkSender, Digest, Arc<FileDigest>)>,
    chunks: usize,
}

impl Announcements {
    fn contains(&self, sender: ChunkSender, root: Digest) -> bool {
        self.files.iter().any(|file| (file.0, file.1) == (sender, root))
    }

    fn add(&mut self, sender: ChunkSender, manifest: &CheckedManifest) {
        if manifest.file.chunks.len() > ANNOUNCED_CHUNKS_MAX / 2 {
            return;
        }
        self.remove(sender, manifest.root);
        self.files.push_back((sender, manifest.root, manifest.file.clone()));
        self.chunks += manifest.file.chunks.len();
        while self.chunks > ANNOUNCED_CHUNKS_MAX
            && let Some((.., oldest)) = self.files.pop_front()
        {
            self.chunks -= oldest.chunks.len();
        }
    }

    fn remove(&mut self, sender: ChunkSender, root: Digest) {
        let place = self.files.iter().position(|file| (file.0, file.1) == (sender, root));
        if let Some((.., file)) = place.and_then(|place| self.files.remove(place)) {
            self.chunks -= file.chunks.len();
        }
    }
}

impl BlobCatalog {
    /// Splits the chunks of a file into those that the sender has sent for it, and the rest.
    fn sent_and_missing(
        &self,
        sender: ChunkSender,
        manifest: &CheckedManifest,
    ) -> (Vec<Digest>, Vec<Digest>) {
        let chunks = &manifest.file.chunks;
        let copies_of = |key: &Digest| Some((*key, self.chunks.get(&(sender, *key))?.copies));
        let mut copies: BTreeMap<Digest, usize> = chunks.iter().filter_map(copies_of).collect();
        let is_new = !copies.is_empty() && !self.announcements.contains(sender, manifest.root);
        let mut take = |key: &Digest| {
            copies.get_mut(key).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
        };
        let others = self.announcements.files.iter().filter(|file| is_new && file.0 == sender);
        for key in others.flat_map(|(.., file)| &file.chunks) {
            take(key);
        }
        chunks.iter().partition(|key| take(key))
    }

    /// Whether the sender need not send the file: it is a stored model, or this sender has sent it before.
    fn has_file_for(
        &self,
        sender: ChunkSender,
        manifest: &CheckedManifest,
    ) -> Result<bool, BlobError> {
        let stored = |class, root| self.manifests.get(&(class, root));
        match manifest.class {
            BlobClass::Input => Ok(stored(BlobClass::Input, manifest.root)
                .is_some_and(|stored| stored.sender == Some(sender) || sender.account().is_none())),
            BlobClass::Model => {
                let root = self.root_of_file(BlobClass::Model, manifest.file.sha256);
                match root.and_then(|root| stored(BlobClass::Model, root)) {
                    Some(other) if other.file != manifest.file => Err(manifest.mismatch()),
                    other => Ok(other.is_some()),
                }
            }
        }
    }

    /// Whether this client has uploaded a model that contains the chunk.
    fn has_model_with_chunk(&self, sender: ChunkSender, chunk: &Digest) -> bool {
        let mut models = self.manifests.iter().take_while(|(key, _)| key.0 == BlobClass::Model);
        models.any(|(_, model)| model.sender == Some(sender) && model.file.chunks.contains(chunk))
    }

    /// Notes that a stored manifest was sent again. Returns false if it is not stored.
    fn renew(
        &mut self,
        sender: ChunkSender,
        &CheckedManifest { class, root, .. }: &CheckedManifest,
    ) -> bool {
        let Some(stored) = self.manifests.get_mut(&(class, root)) else { return false };
        if class == BlobClass::Input && sender.account().is_some() {
            stored.sender = Some(sender);
            stored.written = palisade_clock::steady_wall();
        }
        self.order.touch(BlobKey::Manifest(class, root));
        true
    }
}

impl BlobStore {
    /// Stores a chunk for [`Self::put_manifest`].
    ///
    /// # Errors
    /// When it is too long, there is no space, or writing fails. [`BlobError::WrongHash`] when the key
    /// is not its hash, and also when it begins with the tag of a manifest's root.
    pub fn put_chunk(
        &self,
        sender: ChunkSender,
        key: Digest,
        bytes: &[u8],
    ) -> Result<(), BlobError> {
        let length = bytes.len();
        let counted = counted_bytes(bytes.len());
        if length > CHUNK_BYTES {
            return Err(BlobError::TooLong { found: length });
        }
        if !is_chunk_with_key(&key, bytes) {
            return Err(BlobError::WrongHash { key });
        }
        let mut catalog = self.catalog();
        if let Some(known) = catalog.chunks.get_mut(&(sender, key)) {
            known.copies += 1;
            return Ok(());
        }
        if let Err(error) = self.evict_to_fit(&mut catalog, counted, sender.account()) {
            // A parallel upload of the same model may have finished, and filled the quota with it.
            return if catalog.has_model_with_chunk(sender, &key) { Ok(()) } else { Err(error) };
        }
        catalog.promised_bytes += counted;
        drop(catalog);
        let written = self.0.layout.chunk(sender, key, bytes);
        let mut catalog = self.catalog();
        catalog.promised_bytes -= counted;
        let file = Arc::new(written.map_err(io_error("write"))?);
        catalog.add_chunk(
            sender,
            key,
            StoredChunk { file, length, copies: 1, written: palisade_clock::steady_wall() },
        );
        Ok(())
    }

    /// Stores a manifest with its file, and returns its root when both are durable. If the sender has
    /// not sent all chunks, also returns the missing ones, each as often as it has to be sent, and
    /// stores nothing. A second call for a file that is being assembled waits for the first.
    ///
    /// # Errors
    /// When the manifest is invalid or does not match its file, there is no space, or writing fails.
    /// If the file was to be assembled, its chunks are used up all the same.
    pub fn put_manifest(
        &self,
        sender: ChunkSender,
        bytes: &[u8],
    ) -> Result<(Digest, Vec<Digest>), BlobError> {
        let manifest = CheckedManifest::decode(bytes)?;
        let linked = match sender {
            ChunkSender::Peers(_) => self.link_model(&manifest),
            ChunkSender::Client(_) => None,
        };
        Ok((manifest.root, self.put_checked(self.catalog(), sender, &manifest, bytes, linked)?))
    }

    /// As [`Self::put_manifest`], for a caller that has decoded `bytes` and locked the catalog. A
    /// `linked` file takes the place of the chunks.
    pub(super) fn put_checked<'a>(
        &'a self,
        mut catalog: MutexGuard<'a, BlobCatalog>,
        sender: ChunkSender,
        manifest: &CheckedManifest,
        bytes: &[u8],
        linked: Option<TemporaryFile>,
    ) -> Result<Vec<Digest>, BlobError> {
        let root = manifest.root;
        while catalog.assembling.contains(&(sender, root)) {
            self.0.assembled.wait(&mut catalog);
        }
        let has_file = catalog.has_file_for(sender, manifest)?;
        let (sent, missing) = catalog.sent_and_missing(sender, manifest);
        if !has_file && linked.is_none() && !missing.is_empty() {
            catalog.announcements.add(sender, manifest);
            return Ok(missing);
        }
        catalog.announcements.remove(sender, root);
        let chunks: Vec<StoredChunk> =
            sent.into_iter().filter_map(|key| catalog.take_chunk(sender, key)).collect();
        if sender.account().is_none() {
            catalog.remove_chunks_of(sender);
        }
        if has_file && catalog.renew(sender, manifest) {
            drop(catalog);
            return Ok(Vec::new());
        }
        let needed = counted_bytes(bytes.len()) + if has_file { 0 } else { manifest.file.size };
        let mut outcome = self.evict_to_fit(&mut catalog, needed, sender.account());
        if outcome.is_err() && manifest.class == BlobClass::Model {
            // Parallel uploads of this model have left copies of its chunks, which they will not need.
            manifest
                .file
                .chunks
                .iter()
                .for_each(|key| catalog.remove(BlobKey::Chunk(sender, *key)));
            outcome = self.evict_to_fit(&mut catalog, needed, sender.account());
        }
        let mut outcome = outcome.map(|()| Vec::new());
        if outcome.is_ok() {
            catalog.promised_bytes += needed;
            catalog.assembling.insert((sender, root));
            let was_pinned = catalog.is_pinned(&root);
            drop(catalog);
            let source = match linked {
                _ if has_file => FileSource::Stored,
                Some(link) => FileSource::Linked(link),
                None => FileSource::Chunks(&chunks),
            };
            outcome = self.write(sender, manifest, bytes, source);
            catalog = self.catalog();
            catalog.promised_bytes -= needed;
            catalog.assembling.remove(&(sender, root));
            catalog.end_paid_upload(root, &outcome);
            self.0.assembled.notify_all();
            if was_pinned && !catalog.is_pinned(&root) {
                catalog.remove_fetched(root);
            }
        }
        if outcome.is_err() {
            catalog.deleted_chunks += chunks.len();
        }
        // The files of the chunks are deleted after this, without the lock.
        drop(catalog);
        outcome
    }

    /// Writes a manifest and its file. If that was stored and has been evicted meanwhile, all its chunks
    /// are returned as missing.
    fn write(
        &self,
        sender: ChunkSender,
        manifest: &CheckedManifest,
        bytes: &[u8],
        source: FileSource<'_>,
    ) -> Result<Vec<Digest>, BlobError> {
        let layout = &self.0.layout;
        let &CheckedManifest { class, root, ref file, length } = manifest;
        let assembled = match source {
            FileSource::Stored => None,
            FileSource::Linked(link) => Some(link),
            FileSource::Chunks(chunks) => match self.join(file, chunks)? {
                None => return self.keep_intact(sender, manifest, chunks),
                joined => joined,
            },
        };
        let (written, opened) = layout.temporary(bytes).map_err(io_error("write"))?;
        opened.sync_all().map_err(io_error("write"))?;
        let mut catalog = self.catalog();
        if !catalog.renew(sender, manifest) {
            if catalog.root_of_file(class, file.sha256).is_none() {
                let Some(assembled) = &assembled else { return Ok(file.chunks.clone()) };
                fs::rename(&assembled.path, layout.file(class, &file.sha256))
                    .map_err(io_error("store"))?;
            }
            let renamed = fs::rename(&written.path, layout.manifest(class, &root));
            let file = file.clone();
            let sender = Some(sender);
            catalog.add_manifest(
                class,
                root,
                StoredManifest {
                    file,
                    length,
                    sender,
                    written: palisade_clock::steady_wall(),
                    served_bytes: 0,
                },
            );
            renamed
                .inspect_err(|_| catalog.remove(BlobKey::Manifest(class, root)))
                .map_err(io_error("store"))?;
        }
        drop(catalog);
        File::open(layout.folder(class))
            .and_then(|folder| folder.sync_all())
            .map_err(io_error("store"))?;
        Ok(Vec::new())
    }

    /// Joins chunks to a synced file. `None` if that does not have the expected length and hash.
    fn join(
        &self,
        file: &FileDigest,
        chunks: &[StoredChunk],
    ) -> Result<Option<TemporaryFile>, BlobError> {
        let (temporary, mut output) = self.0.layout.temporary(&[]).map_err(io_error("create"))?;
        let mut hasher = Sha256::new();
        for (index, chunk) in chunks.iter().enumerate() {
            let bytes = chunk.read()?;
            if bytes.len() != chunk_length(file, index) {
                return Ok(None);
            }
            hasher.update(&bytes);
            output.write_all(&bytes).map_err(io_error("write"))?;
            if (index + 1).is_multiple_of(SYNC_INTERVAL_CHUNKS) {
                output.sync_data().map_err(io_error("write"))?;
            }
        }
        output.sync_all().map_err(io_error("write"))?;
        Ok((Digest(hasher.finalize().into()) == file.sha256).then_some(temporary))
    }

    /// Finds out why chunks did not give their file. A crash can have damaged some; those are returned
    /// as missing, and the others are kept. If all are intact, the manifest is false.
    fn keep_intact(
        &self,
        sender: ChunkSender,
        manifest: &CheckedManifest,
        chunks: &[StoredChunk],
    ) -> Result<Vec<Digest>, BlobError> {
        let mut intact = Vec::new();
        let mut damaged = Vec::new();
        for (chunk, &key) in chunks.iter().zip(&manifest.file.chunks) {
            match sha256(&chunk.read()?) == key {
                true => intact.push((key, StoredChunk { copies: 1, ..chunk.clone() })),
                false => damaged.push(key),
            }
        }
        if damaged.is_empty() {
            return Err(manifest.mismatch());
        }
        let mut catalog = self.catalog();
        intact.into_iter().for_each(|(key, chunk)| catalog.add_chunk(sender, key, chunk));
        damaged.iter().for_each(|key| catalog.remove(BlobKey::Chunk(sender, *key)));
        Ok(damaged)
    }
}

impl StoredChunk {
    /// The stored bytes; none if the file is gone.
    fn read(&self) -> Result<Vec<u8>, BlobError> {
        match fs::read(&self.file.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.map_err(io_error("read")),
        }
    }
}
