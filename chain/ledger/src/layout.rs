//! Layout of the state, and the encoding of its keys. The state is a set of rows, each a leaf of
//! the Merkle tree. The module and kind numbers of a row identify its table and prefix its key.
//!
//! |module|kind|key|value|
//! |---|---|---|---|
//! |0 chain|0|–|[`ChainHead`](crate::chain::ChainHead)|
//! ||1|height 8|[`BlockRecord`](crate::chain::BlockRecord)|
//! ||2|–|[`HistoryRecord`](crate::history::HistoryRecord)|
//! |1 account|0|address 20|[`Account`](crate::account::Account)|
//! |2 staking|0|validator 32|[`Validator`](crate::staking::Validator)|
//! ||1|validator 32, number 8|[`Unbonding`](crate::staking::Unbonding)|
//! ||2|validator 32, height 8|[`Power`](crate::staking::Power)|
//! ||3|validator 32, height 8|[`SigningKeys`](crate::staking::SigningKeys)|
//! ||4|validator 32, height 8, offence 1|[`HeldSlash`](crate::staking::HeldSlash)|
//! ||5|validator 32|[`Payout`](crate::staking::Payout)|
//! ||6|–|[`ProposerPriorities`](crate::staking::ProposerPriorities)|
//! |3 escrow|0|–|[`Pools`](crate::escrow::Pools)|
//! |4 jobs|0|job 32|[`JobHead`](crate::jobs::JobHead)|
//! ||1|job 32|[`JobRequest`](crate::jobs::JobRequest)|
//! |5 governance|0|–|[`Governance`](crate::governance::Governance)|
//! ||1|–|[`ChangedParams`](crate::governance::ChangedParams)|
//! ||2|number 8|[`GovernanceProposal`](crate::governance::GovernanceProposal)|
//! |6 evidence|0|evidence 32|[`EvidenceRecord`](crate::evidence::EvidenceRecord)|
//! |7 models|0|model root 32|[`RegisteredModel`](crate::registry::RegisteredModel)|
//! ||1|lane 1|[`LoadedModels`](crate::jobs::LoadedModels)|
//! ||2|model root 32, then 0 and address 20, or 1 and name|[`Deposit`](crate::registry::Deposit)|
//! |8 members|0|name|[`Member`](crate::members::Member)|
//! ||1|name|[`Listing`](crate::members::Listing)|
//!
//! The number after each part of a key is its width in bytes. Keys are big-endian; values are canonical encodings.
//! A change of the layout changes the state root and would fork the chain; golden roots in the tests detect it.

use palisade_protocol::digest::{Address, Digest, EvidenceId, JobId, ValidatorId};
use palisade_protocol::events::Offence;
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::params::Lane;
use palisade_protocol::units::Height;

use crate::registry::Depositor;
use crate::table::Key;

/// The key of a table with a single row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SingletonKey;

impl Key for SingletonKey {
    fn write(&self, _out: &mut Vec<u8>) {}
    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.is_empty().then_some(Self)
    }
}

impl Key for Address {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_ref());
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl Key for Digest {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_ref());
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl Key for Lane {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.code());
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(u8::from_be_bytes).and_then(Self::from_code)
    }
}

impl Key for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self::from_be_bytes)
    }
}

impl Key for Height {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        u64::read(bytes).map(Self)
    }
}

macro_rules! digest_keys {
    ($($name:ident),*) => {
        $(impl Key for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_ref());
            }
            fn read(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Digest).map(Self)
            }
        })*
    };
}

digest_keys!(ValidatorId, JobId, EvidenceId);

macro_rules! name_keys {
    ($($name:ident),*) => {
        $(impl Key for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_str().as_bytes());
            }
            fn read(bytes: &[u8]) -> Option<Self> {
                std::str::from_utf8(bytes).ok()?.parse().ok()
            }
        })*
    };
}

name_keys!(MemberName, ListingName);

impl<K: Key> Key for (ValidatorId, K) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        let (validator, rest) = bytes.split_at_checked(32)?;
        Some((ValidatorId::read(validator)?, K::read(rest)?))
    }
}

/// The root of a model, and the owner of a deposit on it.
pub(crate) type DepositKey = (Digest, Depositor);

impl Key for DepositKey {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        match &self.1 {
            Depositor::Account(address) => {
                out.push(0);
                address.write(out);
            }
            Depositor::Member(name) => {
                out.push(1);
                name.write(out);
            }
        }
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        let (root, rest) = bytes.split_at_checked(32)?;
        let depositor = match rest.split_first()? {
            (0, address) => Depositor::Account(Address::read(address)?),
            (1, name) => Depositor::Member(MemberName::read(name)?),
            _ => return None,
        };
        Some((Digest::read(root)?, depositor))
    }
}

/// Validator, and the height from which the row is valid.
pub(crate) type PeriodKey = (ValidatorId, Height);

/// Validator, the height of its verdict, and the offence.
pub(crate) type SlashKey = (ValidatorId, Height, Offence);

impl Key for SlashKey {
    fn write(&self, out: &mut Vec<u8>) {
        let (validator, height, offence) = *self;
        (validator, height).write(out);
        out.push(match offence {
            Offence::DoubleVote => 0,
            Offence::DoubleProposal => 1,
            Offence::WrongResult => 2,
            Offence::FalseSeal => 3,
        });
    }
    fn read(bytes: &[u8]) -> Option<Self> {
        let (offence, rest) = bytes.split_last()?;
        let (validator, height) = PeriodKey::read(rest)?;
        Some((validator, height, *Offence::ALL.get(usize::from(*offence))?))
    }
}
