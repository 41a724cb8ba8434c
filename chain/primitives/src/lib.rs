//! The formats of Palisade that need no cryptography besides SHA-256. They are all that a verifier of
//! proofs has to know. The crate `protocol` adds keys and signatures, and re-exports these modules.
//!
//! ```text
//! units digest text           quantities, hashes, and the text form of ids
//! names                       the names of members, and of the models that they list
//! codec limits                the canonical encoding, and the size limits of all chains
//! manifest tensor             models, and what their graphs take
//! job_files job_secret        the requests and responses of a job, and their hashes
//! merkle tiles                the trees of RFC 9162, and their form as static files
//! statement history           what the chain records of a job for ever
//! archive                     the ids and statements of blocks, as a node keeps them for audits
//! ```
//!
//! Proofs that users keep contain these formats. A change to one needs a new version beside the old.
//!
//! Most of them are Merkle trees. Whoever trusts a root can check one leaf without seeing the others:
//!
//! ```
//! use palisade_primitives::merkle::{MerkleTree, leaf_hash, root_of_path};
//!
//! let tree = MerkleTree::new(vec![leaf_hash(b"one"), leaf_hash(b"two"), leaf_hash(b"three")]);
//! let path = tree.path(1).expect("the tree has a second leaf");
//!
//! assert_eq!(root_of_path(leaf_hash(b"two"), 1, tree.size(), &path), Some(tree.root()));
//! assert_ne!(root_of_path(leaf_hash(b"four"), 1, tree.size(), &path), Some(tree.root()));
//! ```
#![forbid(unsafe_code)]
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

pub mod archive;
pub mod codec;
pub mod digest;
pub mod history;
pub mod job_files;
pub mod job_secret;
pub mod limits;
pub mod manifest;
pub mod merkle;
pub mod names;
pub mod statement;
pub mod tensor;
pub mod text;
pub mod tiles;
pub mod units;
