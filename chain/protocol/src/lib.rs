//! Shared types of Palisade: everything that is signed, hashed, stored or sent.
//!
//! ```text
//! units digest keys text            quantities, hashes, keys, and the text form of ids
//! codec signed                      canonical encoding; messages before and after verification
//! vote block validators envelope    consensus messages and their wire format
//! light_client                      verification of headers without the blocks between them
//! statement history merkle tiles    what the chain records of jobs for ever, in a Merkle tree
//! signing                           the last-signed watermark, which prevents double signing
//! roster                            the order of proposers
//! tx job evidence events            inputs of the ledger, and the events that it emits
//! attestation call_order            when a result is final, and who is asked for it
//! output_grant                      a client's permission to hand out an output
//! genesis params limits             settings and limits of a chain
//! names                             the names of members, and of the models that they list
//! governance                        what a proposal can change
//! snapshot                          the whole state in chunks, for nodes that join
//! manifest result engine            descriptions of models and inputs, results, engine numbers
//! fault_injection                   deliberate faults for tests of the simulator
//! ```
//!
//! Start with [`units`], [`digest`], [`keys`] and [`signed`]; the other modules build on them.
//!
//! A client signs a transaction for one chain. A node decodes it, and must verify it before the
//! ledger accepts it:
//!
//! ```
//! use palisade_protocol::digest::{Address, ChainId};
//! use palisade_protocol::keys::SecretKey;
//! use palisade_protocol::signed::Signed;
//! use palisade_protocol::tx::{Transfer, Tx, TxBody};
//! use palisade_protocol::units::{Amount, Height};
//!
//! let chain = ChainId::of_genesis(b"the bytes of a genesis file");
//! let key = SecretKey::from_bytes(&[7; 32])?;
//! let body = TxBody::Transfer(Transfer { to: Address([1; 20]), amount: Amount::pal(5) });
//! let nonce = 0;
//! let valid_until = Height(100);
//! let tx = Tx::of_account(key.public(), nonce, valid_until, body);
//! let bytes = Signed::sign(tx, &key, &chain).to_bytes();
//!
//! let received = Signed::<Tx>::from_bytes(&bytes)?;
//! assert!(received.clone().verify(&chain).is_ok());
//! assert!(received.verify(&ChainId::of_genesis(b"another genesis")).is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Invariants: encodings are canonical (each value has exactly one) and, except for the elements of
//! tensors, big-endian; each purpose of a hash has its own tag; every decoder checks a length limit
//! before it reads.
//!
//! The crate performs no I/O. The rules of the chain are in the crate `ledger`, and the consensus
//! algorithm is in `consensus`.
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

pub mod attestation;
pub mod audit;
pub mod block;
pub mod call_order;
pub mod deposit;
pub mod earnings;
pub mod engine;
pub mod envelope;
pub mod events;
pub mod evidence;
pub mod fault_injection;
pub mod genesis;
pub mod governance;
pub mod job;
pub mod keys;
pub mod light_client;
pub mod output_grant;
pub mod params;
pub mod roster;
pub mod signed;
pub mod signing;
pub mod snapshot;
pub mod tx;
pub mod validators;
pub mod vote;

pub use palisade_primitives::{
    archive, codec, digest, history, job_files, limits, manifest, merkle, names, statement, tensor,
    text, tiles, units,
};
