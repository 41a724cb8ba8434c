//! Transaction kinds and their fields, in the order of their encoding.
//!
//! A [`TxBody`] is the payload of a [`Tx`](super::Tx), which the crate `ledger` executes.

use bincode::{Decode, Encode};

use super::Report;
use crate::digest::{Address, BlockId, ChainId, Digest, JobId, Tag, ValidatorId, tagged_hash};
use crate::evidence::EvidenceKind;
use crate::governance::Action;
use crate::job::JobSpec;
use crate::keys::{PublicKey, SecretKey, Signature};
use crate::manifest::ManifestRef;
use crate::names::{ListingName, MemberName};
use crate::units::{Amount, Height};

/// Defines [`TxBody`] and [`TxKind`] from one row for each kind: number on the wire, fields, name.
macro_rules! transactions {
    ($($(#[$doc:meta])* $code:literal $kind:ident($body:ident) = $name:literal;)*) => {
        /// Kind and fields of a transaction.
        #[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
        pub enum TxBody {
            // The `self::` prefix avoids a name clash: bincode's derive names its variables after
            // the first word of the type.
            $($(#[$doc])* $kind(self::$body),)*
        }

        /// The kinds of [`TxBody`], without their fields.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum TxKind {
            $($(#[$doc])* $kind,)*
        }

        impl TxKind {
            /// All kinds, by number.
            pub const ALL: [Self; [$($code),*].len()] = [$(Self::$kind),*];

            /// The number on the wire.
            #[must_use]
            pub const fn code(self) -> u32 {
                match self {
                    $(Self::$kind => $code,)*
                }
            }

            /// The name in the API and on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }

        impl TxBody {
            /// The kind of this transaction.
            #[must_use]
            pub const fn kind(&self) -> TxKind {
                match self {
                    $(Self::$kind(_) => TxKind::$kind,)*
                }
            }
        }
    };
}

// The encoding numbers variants by their position, so new kinds are added at the end only.
transactions! {
    /// Transfers money to another account.
    0 Transfer(Transfer) = "transfer";
    /// Registers a validator, operated by the sender.
    1 RegisterValidator(RegisterValidator) = "register_validator";
    /// Adds to the bond of the sender's validator.
    2 Bond(Bond) = "bond";
    /// Withdraws stake, which is paid out after the unbonding period.
    3 Unbond(Unbond) = "unbond";
    /// Names the account that receives the earnings of the sender's validator.
    4 SetPayout(SetPayout) = "set_payout";
    /// Submits a job and locks its price.
    5 SubmitJob(SubmitJob) = "submit_job";
    /// Cancels a job that has not started.
    6 CancelJob(CancelJob) = "cancel_job";
    /// States a validator's results, declines and traces, its models and its availability.
    7 Report(Report) = "report";
    /// Submits evidence of equivocation.
    8 SubmitEvidence(SubmitEvidence) = "submit_evidence";
    /// Turns all bonded stake of the sender's validator into voting power. Nodes send this
    /// automatically; without it, the stake of an offline node could halt the chain.
    /// It also ends a jail term.
    9 Activate(Heartbeat) = "activate";
    /// Replaces keys of the sender's validator from a later height on.
    10 RotateKey(RotateKey) = "rotate_key";
    /// Replaces the peer id of the sender's validator at once.
    11 ChangePeer(ChangePeer) = "change_peer";
    /// Opens a vote of the validators on an action.
    12 Propose(Propose) = "propose";
    /// Casts or changes the vote of the sender's validator on a proposal.
    13 Vote(Vote) = "vote";
    /// Asks for a pause of new jobs, as one of the guardian's addresses.
    14 Pause(Pause) = "pause";
    /// Locks a deposit on a model, which validators then store.
    15 RegisterModel(RegisterModel) = "register_model";
    /// Takes back the sender's deposit on a model.
    16 RemoveModel(RemoveModel) = "remove_model";
    /// Gives the sender's validator, with its stake, to another key.
    17 ReplaceOperator(ReplaceOperator) = "replace_operator";
    /// Offers an account to become a wallet of the sender's member.
    18 AddWallet(AddWallet) = "add_wallet";
    /// Accepts a member's offer, as the wallet.
    19 AcceptWallet(AcceptWallet) = "accept_wallet";
    /// Removes a wallet or withdraws an offer, as the member or as the wallet itself.
    20 RemoveWallet(RemoveWallet) = "remove_wallet";
    /// Binds a name of the sender's member to a model for ever.
    21 ListModel(ListModel) = "list_model";
}

impl TxKind {
    /// Whether a transaction of this kind can change voting power, so that nodes offer a preview of it.
    #[must_use]
    pub const fn has_preview(self) -> bool {
        matches!(self, Self::RegisterValidator | Self::Bond | Self::Unbond)
    }

    /// Whether this is a validator transaction: signed with the session key, free of charge, no nonce.
    #[must_use]
    pub const fn is_validator_tx(self) -> bool {
        matches!(self, Self::Report | Self::Activate)
    }
}

impl TxBody {
    /// Number of signature checks, including the transaction's own signature. It sets the minimum
    /// fee, if the kind has one, and the effort that a block builder counts for a failed attempt.
    #[must_use]
    pub const fn signature_checks(&self) -> u64 {
        match self {
            // The transaction, and the proofs of the consensus and session keys.
            Self::RegisterValidator(_) => 3,
            // The transaction, and the two signatures in the heartbeat or evidence.
            Self::SubmitEvidence(_) | Self::Activate(_) => 3,
            // The transaction, and one proof for each new key.
            Self::RotateKey(body) => match (&body.consensus, &body.session) {
                (Some(_), Some(_)) => 3,
                (None, None) => 1,
                _ => 2,
            },
            Self::ReplaceOperator(_) => 2,
            _ => 1,
        }
    }
}

/// Transfers money to another account.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Transfer {
    pub to: Address,
    pub amount: Amount,
}

/// Registers a validator. The sender becomes its operator.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RegisterValidator {
    /// Name for display, at most 32 bytes.
    pub moniker: String,
    /// Signs votes and proposals.
    pub consensus_pk: PublicKey,
    /// Signs validator transactions, block headers, relayed certificates, and the proof that a
    /// libp2p peer belongs to the validator.
    pub session_pk: PublicKey,
    /// Proof of possession of the consensus key ([`Registrant`](super::Registrant)). The next
    /// field proves the same for the session key.
    pub consensus_proof: Signature,
    pub session_proof: Signature,
    /// libp2p peer id of its node, in text form.
    pub peer_id: String,
    pub self_bond: Amount,
}

/// Adds to the bond of the sender's validator.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Bond {
    pub amount: Amount,
}

/// Withdraws stake from the sender's validator, which stays slashable until it has matured. What remains
/// must be at least `self_bond_min`, or nothing: a validator whose whole bond is withdrawn has exited.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Unbond {
    pub amount: Amount,
}

/// Opens a vote. It does not count as the sender's own vote. If a proposal with this action is already open,
/// it is a yes vote on that one instead.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Propose {
    pub action: Action,
    /// SHA-256 of the text that gives the reasons, which is published elsewhere.
    pub text_hash: Digest,
}

/// A vote on a proposal, which replaces the sender's earlier one.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Vote {
    pub proposal: u64,
    pub yes: bool,
}

/// The request of one of the guardian's addresses to pause new jobs.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Pause;

/// Proof that a validator's node is running: each of its registered keys signs a recent block id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Heartbeat {
    /// Height of the signed block: at most `HEARTBEAT_BLOCKS_MAX` blocks ago, and not before the
    /// operator's latest bond.
    pub height: Height,
    pub block: BlockId,
    pub consensus: Signature,
    pub session: Signature,
}

impl Heartbeat {
    /// Signs a block with every key that the validator has registered.
    #[must_use]
    pub fn sign(
        chain: &ChainId,
        validator: &ValidatorId,
        (height, block): (Height, BlockId),
        consensus: &SecretKey,
        session: &SecretKey,
    ) -> Self {
        let consensus = consensus.sign(&heartbeat_digest(chain, validator, &block));
        Self::complete(chain, validator, (height, block), consensus, session)
    }

    /// As [`Self::sign`], if the consensus key has signed already.
    #[must_use]
    pub fn complete(
        chain: &ChainId,
        validator: &ValidatorId,
        (height, block): (Height, BlockId),
        consensus: Signature,
        session: &SecretKey,
    ) -> Self {
        let digest = heartbeat_digest(chain, validator, &block);
        Self { height, block, consensus, session: session.sign(&digest) }
    }

    /// Whether the signatures of all registered keys are valid.
    #[must_use]
    pub fn verifies(
        &self,
        chain: &ChainId,
        validator: &ValidatorId,
        consensus: &PublicKey,
        session: &PublicKey,
    ) -> bool {
        let digest = heartbeat_digest(chain, validator, &self.block);
        [(consensus, self.consensus), (session, self.session)]
            .iter()
            .all(|(key, signature)| key.verify(&digest, signature).is_ok())
    }
}

/// Replaces one or both of the keys of the sender's validator.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RotateKey {
    /// Serial number of the new keys: one more than the current serial, and 1 for the first
    /// rotation. A stale copy of the node that has missed a rotation sends an old number and is
    /// refused.
    pub serial: u32,
    /// The new consensus key; `None` keeps the current key.
    pub consensus: Option<NewKey>,
    /// The new session key; `None` keeps the current key.
    pub session: Option<NewKey>,
}

/// Names the node of the sender's validator after a change of its peer key. The old key does not
/// sign, because it may be lost or stolen.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ChangePeer {
    /// libp2p peer id, in text form.
    pub peer_id: String,
}

/// Names the account that receives the earnings of the sender's validator: the rewards of its seats
/// and blocks. Unbonded stake still returns to the operator.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SetPayout {
    pub to: Address,
}

/// Replaces the operator key of the sender's validator at once. The validator keeps its id and its held
/// slashes. Its bonded and unbonding stake moves along; the sender's balance does not.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ReplaceOperator {
    /// Its proof is the new operator's consent to this one transaction.
    pub operator: NewKey,
}

/// A consensus, session or operator key that was never registered before.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct NewKey {
    pub key: PublicKey,
    /// Proof of possession, as for a registration ([`Registrant`](super::Registrant)).
    pub proof: Signature,
}

/// Pays the [price](crate::params::Params::model_price) of a model: a fee and a deposit. If the sender has a
/// name, the deposit belongs to its member. The transaction has no effect if that has a deposit already.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RegisterModel {
    pub model: ManifestRef,
    /// The [`file_proof`](crate::deposit::file_proof) of the sender's member. It is not read on an open
    /// chain, whose models are public.
    pub file_proof: Digest,
    /// The most that fee and deposit may be together. Both rise as the registry fills.
    pub max_price: Amount,
}

/// Ends the sender's own deposit on a model, or else that of its member, whose listings of it are withdrawn.
/// The money returns once no open job depends on it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RemoveModel {
    /// The model's root.
    pub model: Digest,
}

/// Invites `wallet` to submit jobs under the member's name. Only the member's account can send it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AddWallet {
    pub wallet: Address,
}

/// The sender's consent to be a wallet of `member`. Without it, a member could put its name on the jobs of
/// others.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AcceptWallet {
    pub member: MemberName,
}

/// Removes a wallet. Jobs that it has already submitted keep the member's name.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RemoveWallet {
    pub wallet: Address,
}

/// Lists a model, and so vouches for it. Only the account of the member in `name` can send it, and that
/// member must have a deposit on the model.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ListModel {
    pub name: ListingName,
    /// The model's root.
    pub model: Digest,
}

/// Submits a job and locks its price.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SubmitJob {
    pub spec: JobSpec,
}

/// Cancels a job that has not started, and refunds its price.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CancelJob {
    pub job: JobId,
}

/// Evidence of equivocation: two conflicting messages signed by one validator.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SubmitEvidence {
    pub kind: EvidenceKind,
    /// One signed message in its wire format ([`crate::envelope`]), without a proposal's block.
    pub a: Vec<u8>,
    /// The other message, in the same form.
    pub b: Vec<u8>,
}

/// The digest that each key of a [`Heartbeat`] signs.
#[must_use]
pub(crate) fn heartbeat_digest(
    chain: &ChainId,
    validator: &ValidatorId,
    block: &BlockId,
) -> Digest {
    tagged_hash(Tag::Heartbeat, &[chain.as_ref(), validator.as_ref(), block.as_ref()])
}
