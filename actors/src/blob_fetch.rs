//! Brings registered models to validators and inputs to seats, and deletes inputs when their jobs have ended.
//!
//! A small input stays in memory (`inputs`, `held_inputs`). The node that accepts its job pushes it
//! to the likely seats, and a seat that lacks it asks for a push (`exchange`). If that is late, the
//! seat also downloads the input, which puts it on disk. Models and larger inputs are always
//! downloaded, in chunks: `workflow` decides which piece to request from which peer, and
//! `effects` sends the requests to the network and to storage. `job_files` tells storage what to
//! keep, `registry` compares the chain's models with it, and `actor` connects all of these.
//! `saved_inputs` lets small inputs survive a restart, and `access` says who may get a file.

pub(crate) mod access;
pub(crate) mod actor;
pub(crate) mod effects;
pub(crate) mod exchange;
pub(crate) mod held_inputs;
pub(crate) mod inputs;
pub(crate) mod job_files;
pub(crate) mod registry;
pub(crate) mod saved_inputs;
mod workflow;

use palisade_protocol::digest::{Digest, JobId};
use palisade_storage::blobs::BlobClass;

pub use access::may_read_models;
pub use inputs::{SharedInputs, SmallInputError};

/// The transfer of an input is too slow only below the expected rate divided by this.
pub(crate) const SLOW_DIVISOR: u32 = 8;

/// A manifest with its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Artifact {
    Model(Digest),
    /// Peers serve an input only for a job, and only to its seats.
    Input {
        job: JobId,
        root: Digest,
    },
}

impl Artifact {
    /// The root of the manifest.
    #[must_use]
    pub const fn root(&self) -> Digest {
        match self {
            Self::Model(root) | Self::Input { root, .. } => *root,
        }
    }

    const fn is_input(&self) -> bool {
        matches!(self, Self::Input { .. })
    }

    const fn class(&self) -> BlobClass {
        match self {
            Self::Model(_) => BlobClass::Model,
            Self::Input { .. } => BlobClass::Input,
        }
    }
}
