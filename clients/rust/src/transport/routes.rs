//! A typed method for each public route that clients use.
//!
//! A response that names its subject must name the requested one. Where the request determines an
//! id, the id is computed here and the node's answer is only compared with it.

use std::fmt::Display;

use palisade_api::accounts::{Account, AccountTransactionList, FaucetRequest, Payment};
use palisade_api::audit::{AuditAnchors, AuditCheckpoint};
use palisade_api::blocks::{Block, BlockList};
use palisade_api::chain::{Chain, ChainParams};
use palisade_api::delivery::{JobSubmission, OUTPUT_GRANT_HEADER, OnShortage};
use palisade_api::earnings::EarningList;
use palisade_api::endpoints::{
    Endpoint, EstimateJobPrice, GetAccount, GetAccountProof, GetAuditCheckpoint, GetBlock,
    GetChain, GetChainParams, GetCheckpointBlock, GetChunk, GetDuties, GetEvidence, GetGovernance,
    GetHistoryPath, GetJob, GetLightBlock, GetModel, GetNetwork, GetOutput, GetProposal,
    GetRegistryEntry, GetSandbox, GetStatement, GetStatements, GetStatus, GetTransaction,
    GetValidator, GetValidatorProof, ListAccountTransactions, ListAuditAnchors, ListBlocks,
    ListEarnings, ListEvidence, ListJobEvents, ListJobs, ListListings, ListMembers, ListModels,
    ListPeers, ListProposals, ListRegistry, ListSlashes, ListValidators, PreviewStake, PutChunk,
    PutManifest, RequestFaucet, Search, SimulateTransaction, SubmitJob, SubmitTransaction,
};
use palisade_api::evidence::{Evidence, EvidenceItem, EvidenceList, SlashList};
use palisade_api::governance::{Governance, ProposalDetails, ProposalList};
use palisade_api::history::StateProof;
use palisade_api::id_prefix::IdRange;
use palisade_api::jobs::{Job, JobEvents, JobList, JobPrice, JobStatus, PriceRequest};
use palisade_api::members::{Listing, MemberList};
use palisade_api::models::{ManifestResult, ModelDetails, ModelInfo};
use palisade_api::network::{Network, PeerList};
use palisade_api::phases::Phases;
use palisade_api::registry::{Registry, RegistryEntry};
use palisade_api::sandbox::Sandbox;
use palisade_api::search::SearchResults;
use palisade_api::stake_preview::{StakePreview, StakePreviewRequest};
use palisade_api::status::Status;
use palisade_api::txs::{Simulation, Transaction, TransactionId};
use palisade_api::validators::{Duties, ValidatorDetails, ValidatorList};
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::archive::ArchivePage;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Address, ChainId, Digest, JobId, TxId, ValidatorId};
use palisade_protocol::evidence::{EvidenceKind, evidence_id};
use palisade_protocol::history::HistoryPath;
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::manifest::InputManifest;
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::signed::Signed;
use palisade_protocol::tiles::Tile;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Height, TimeMs};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::response::{faulty_node, parse_json};
use super::{BINARY, JSON, Transport};
use crate::error::Result;

/// Maximum number of pages of a list that are read, so that a node cannot make a list endless.
const PAGES_MAX: usize = 10_000;

/// A [`palisade_api::history::CertifiedStatement`] in hexadecimal. Decoding a light block checks each
/// of its keys, which is too slow to repeat for every job of a block.
#[derive(Deserialize)]
pub(crate) struct EncodedStatement {
    pub(crate) statement: String,
    pub(crate) path: String,
    pub(crate) light_block: String,
    pub(crate) phases: Option<Phases>,
}

/// The query of an upload for which the fee of a registered model has paid.
fn model_query(model: Option<Digest>) -> String {
    model.map(|root| format!("?model={root}")).unwrap_or_default()
}

impl Transport {
    fn read<E: Endpoint<Response: DeserializeOwned>>(
        &self,
        parameter: impl Display,
        query: &str,
    ) -> Result<E::Response> {
        self.get(&path::<E>(parameter, query))
    }

    /// `GET /v1/status`.
    pub fn status(&self) -> Result<Status> {
        let status = self.read::<GetStatus>("", "")?;
        if let Some(check) = &self.options.status_check {
            check(&status)?;
        }
        Ok(status)
    }

    /// `GET /v1/chain`.
    pub fn chain(&self) -> Result<Chain> {
        self.read::<GetChain>("", "")
    }

    /// `GET /v1/chain/params`.
    pub fn params(&self) -> Result<ChainParams> {
        self.read::<GetChainParams>("", "")
    }

    /// `GET /v1/search`.
    pub fn search(&self, text: &str) -> Result<SearchResults> {
        self.read::<Search>("", &format!("?q={}", escape(text)))
    }

    /// `GET /v1/blocks`: the newest blocks.
    pub fn blocks(&self, limit: u8) -> Result<BlockList> {
        self.read::<ListBlocks>("", &format!("?limit={limit}"))
    }

    /// `GET /v1/blocks/{height}`.
    pub fn block(&self, height: Height) -> Result<Block> {
        let block = self.read::<GetBlock>(height, "")?;
        require_same("block", height, block.height)?;
        Ok(block)
    }

    /// `GET /v1/blocks/{id}`, by the id or a prefix of it.
    pub fn block_by_id(&self, id: &str) -> Result<Block> {
        let range = IdRange::parse(id, ErrorCode::BlockUnknown)?;
        let block = self.read::<GetBlock>(id, "")?;
        require_in("block", id, range, &block.id.0)?;
        Ok(block)
    }

    /// Downloads the block that `summary` describes. Fails unless the summary has the block's header
    /// and the ids that are computed from its contents.
    pub fn block_contents(
        &self,
        summary: &Block,
        chain: &ChainId,
    ) -> Result<palisade_protocol::block::Block> {
        let block = self.canonical_block(summary.height)?;
        let txs = block.body.0.iter().filter_map(|bytes| Signed::<Tx>::from_bytes(bytes).ok());
        let header = &block.header;
        let computed = Block {
            id: header.id(),
            parent: header.parent,
            state_root: header.state_root,
            time_ms: header.time_ms,
            builder: header.builder,
            txs: txs.map(|tx| tx.tx_id(chain)).collect(),
            ..summary.clone()
        };
        if computed != *summary {
            let height = summary.height;
            return Err(faulty_node(format!(
                "the node's description of block {height} differs from the block"
            )));
        }
        Ok(block)
    }

    /// `GET /v1/blocks/{height}` in the canonical encoding, which includes the transactions.
    pub(crate) fn canonical_block(
        &self,
        height: Height,
    ) -> Result<palisade_protocol::block::Block> {
        let bytes = self.fetch(&path::<GetBlock>(height, ""), BINARY, self.timeouts().answer)?;
        let block = palisade_protocol::block::Block::from_bytes(&bytes)
            .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("block: {error}")))?;
        require_same("block", height, block.header.height)?;
        Ok(block)
    }

    /// `GET /v1/light-blocks/{height}`; the newest without a height.
    pub fn light_block(&self, height: Option<Height>) -> Result<LightBlock> {
        let Some(height) = height else {
            return Ok(self.read::<GetLightBlock>("latest", "")?.light_block);
        };
        let block = self.read::<GetLightBlock>(height, "")?.light_block;
        require_same("block", height, block.header.height)?;
        Ok(block)
    }

    /// `GET /v1/history/path`.
    pub fn history_path(&self, index: u64, size: u64) -> Result<HistoryPath> {
        self.read::<GetHistoryPath>("", &format!("?index={index}&size={size}")).map(Into::into)
    }

    /// `GET /v1/history/statements?index=…`, for the checkpoint of `size`.
    pub fn statements_from(&self, index: u64, size: u64) -> Result<ArchivePage> {
        self.archive_page(&format!("?index={index}&size={size}"))
    }

    /// `GET /v1/history/statements?before_ms=…`, for the checkpoint of `size`.
    pub fn statements_before(&self, time: TimeMs, size: u64) -> Result<ArchivePage> {
        self.archive_page(&format!("?before_ms={}&size={size}", time.0))
    }

    fn archive_page(&self, query: &str) -> Result<ArchivePage> {
        let bytes = self.get_bytes(&path::<GetStatements>("", query))?;
        decode_canonical(&bytes)
            .map_err(|error| faulty_node(format!("page of statements: {error}")))
    }

    /// `GET /v1/history/tile/…`.
    pub fn tile(&self, tile: Tile) -> Result<Vec<u8>> {
        self.get_bytes(&format!("/v1/history/{tile}"))
    }

    pub(crate) fn checkpoint_block(&self, size: u64) -> Result<CheckpointBlock> {
        Ok(self.read::<GetCheckpointBlock>("", &format!("?size={size}"))?.block)
    }

    pub(crate) fn account_proof(&self, address: &Address) -> Result<StateProof> {
        self.read::<GetAccountProof>(address, "")
    }

    pub(crate) fn validator_proof(&self, id: &ValidatorId) -> Result<StateProof> {
        self.read::<GetValidatorProof>(id.to_text(), "")
    }

    /// `GET /v1/accounts/{address}/earnings`: the page that begins on the day of `from`. `after` is that of the
    /// previous page.
    pub fn earnings(
        &self,
        account: &Address,
        from: TimeMs,
        after: Option<Digest>,
    ) -> Result<EarningList> {
        let after = after.map(|id| format!("&after={id}")).unwrap_or_default();
        self.read::<ListEarnings>(account, &format!("?from_ms={}{after}", from.0))
    }

    /// `GET /v1/validators`.
    pub fn validators(&self) -> Result<ValidatorList> {
        self.read::<ListValidators>("", "")
    }

    /// `GET /v1/validators/{id}`, by the id as `palval1…` or in hexadecimal.
    pub fn validator(&self, id: &str) -> Result<ValidatorDetails> {
        let id = parse_validator_id(id)?;
        let details = self.read::<GetValidator>(&id, "")?;
        require_same("validator", &id, &details.validator.id.to_text())?;
        Ok(details)
    }

    /// `GET /v1/validators/{id}/duties`.
    pub fn duties(&self, id: &str) -> Result<Duties> {
        let id = parse_validator_id(id)?;
        let duties = self.read::<GetDuties>(&id, "")?;
        require_same("validator", &id, &duties.validator.to_text())?;
        Ok(duties)
    }

    /// `GET /v1/governance`.
    pub fn governance(&self) -> Result<Governance> {
        self.read::<GetGovernance>("", "")
    }

    /// `GET /v1/proposals`.
    pub fn proposals(&self) -> Result<ProposalList> {
        self.read::<ListProposals>("", "")
    }

    /// `GET /v1/members`.
    pub fn members(&self) -> Result<MemberList> {
        self.read::<ListMembers>("", "")
    }

    /// `GET /v1/listings`: the one with this name. A false answer cannot make a job run another model
    /// under that name, because the chain refuses such a job.
    pub fn listing(&self, name: &ListingName) -> Result<Option<Listing>> {
        let page = self.read::<ListListings>("", &format!("?limit=1&from={name}"))?;
        Ok(page.listings.into_iter().find(|listing| listing.name == *name))
    }

    /// `GET /v1/listings`: all pages.
    pub fn listings(&self) -> Result<Vec<Listing>> {
        let mut list = self.read::<ListListings>("", "?limit=100")?;
        for _ in 0..PAGES_MAX {
            let Some(next) = list.next else {
                return Ok(list.listings);
            };
            let page = self.read::<ListListings>("", &format!("?limit=100&from={next}"))?;
            list.listings.extend(page.listings);
            list.next = page.next;
        }
        refuse!(ErrorCode::ApiBadRequest, "the list of listings has more than {PAGES_MAX} pages")
    }

    /// `GET /v1/listings`: the first ones under a member's name, at most `limit`.
    pub fn listings_of(&self, member: &MemberName, limit: usize) -> Result<Vec<Listing>> {
        // No model's name sorts before `0`.
        let page = self.read::<ListListings>("", &format!("?limit={limit}&from={member}/0"))?;
        Ok(page.listings.into_iter().filter(|listing| listing.name.member() == *member).collect())
    }

    /// `GET /v1/proposals/{id}`.
    pub fn proposal(&self, id: u64) -> Result<ProposalDetails> {
        let details = self.read::<GetProposal>(id, "")?;
        require_same("proposal", id, details.proposal.id)?;
        Ok(details)
    }

    /// `GET /v1/accounts/{address}`.
    pub fn account(&self, address: &Address) -> Result<Account> {
        let account = self.read::<GetAccount>(address, "")?;
        require_same("account", address, &account.address)?;
        Ok(account)
    }

    /// `GET /v1/accounts/{address}/txs`: the transactions older than `after`, newest first.
    pub fn account_txs(
        &self,
        address: &Address,
        limit: u8,
        after: Option<TxId>,
    ) -> Result<AccountTransactionList> {
        let after = after.map(|id| format!("&after={id}")).unwrap_or_default();
        let list =
            self.read::<ListAccountTransactions>(address, &format!("?limit={limit}{after}"))?;
        require_same("account", address, &list.address)?;
        Ok(list)
    }

    /// `POST /v1/faucet`, which only local chains have.
    pub fn faucet(&self, address: &Address) -> Result<Payment> {
        let payment: Payment = self.post(
            &path::<RequestFaucet>("", ""),
            &FaucetRequest { address: address.to_string() },
        )?;
        require_same("account", address, &payment.to)?;
        Ok(payment)
    }

    /// `GET /v1/tx/{id}`. Once the transaction is included, a prefix of its id is enough.
    pub fn tx(&self, id: &str) -> Result<Transaction> {
        let range = IdRange::parse(id, ErrorCode::TxUnknown)?;
        let tx = self.read::<GetTransaction>(id, "")?;
        require_in("transaction", id, range, &tx.id.0)?;
        Ok(tx)
    }

    /// `POST /v1/tx`. Sending the same bytes again has no further effect.
    pub(crate) fn send_tx(
        &self,
        id: &TxId,
        bytes: &[u8],
        on_shortage: OnShortage,
    ) -> Result<TransactionId> {
        self.post_tx(&path::<SubmitTransaction>("", on_shortage.query()), BINARY, id, bytes)
    }

    /// `POST /v1/jobs`: as [`Self::send_tx`], for the transaction of a job with its small input.
    pub(crate) fn send_job(
        &self,
        id: &TxId,
        tx: &[u8],
        manifest: &InputManifest,
        input: &[u8],
        on_shortage: OnShortage,
    ) -> Result<TransactionId> {
        let tx = tx.to_vec();
        let manifest = encode(manifest);
        let body = serde_json::to_vec(&JobSubmission { tx, manifest, input: input.to_vec() })
            .map_err(|error| Problem::new(ErrorCode::Internal, error))?;
        self.post_tx(&path::<SubmitJob>("", on_shortage.query()), JSON, id, &body)
    }

    fn post_tx(&self, path: &str, kind: &str, id: &TxId, body: &[u8]) -> Result<TransactionId> {
        let answer = self.post_bytes(path, kind, body, self.timeouts().answer)?;
        let answer = parse_json(&answer).and_then(|answer: TransactionId| {
            require_same("transaction", id, &answer.id).map(|()| answer)
        });
        // A wrong response does not mean a rejection: it may come from a proxy, and the node may
        // have accepted the transaction.
        answer.map_err(|problem| Problem::new(ErrorCode::ApiUnreachable, problem.detail))
    }

    pub(crate) fn simulate_tx(&self, id: &TxId, bytes: &[u8]) -> Result<Simulation> {
        let answer = self.post_bytes(
            &path::<SimulateTransaction>("", ""),
            BINARY,
            bytes,
            self.timeouts().file,
        )?;
        let simulation: Simulation = parse_json(&answer)?;
        require_same("transaction", id, &simulation.id)?;
        Ok(simulation)
    }

    /// `GET /v1/jobs`: the newest jobs, or the page that follows the job `after`. With `status`, a
    /// page has only such jobs, and can be empty without being the last.
    pub fn jobs(
        &self,
        limit: u8,
        after: Option<JobId>,
        status: Option<JobStatus>,
    ) -> Result<JobList> {
        let after = after.map(|id| format!("&after={id}")).unwrap_or_default();
        let status = status.map(|status| format!("&status={status}")).unwrap_or_default();
        self.read::<ListJobs>("", &format!("?limit={limit}{after}{status}"))
    }

    /// `GET /v1/jobs/{id}`, by the id or a prefix of it.
    pub fn job(&self, id: &str) -> Result<Job> {
        let range = IdRange::parse(id, ErrorCode::JobUnknown)?;
        let job = self.read::<GetJob>(id, "")?;
        require_in("job", id, range, &job.id.0)?;
        Ok(job)
    }

    /// `GET /v1/jobs/{id}/events`.
    pub fn job_events(&self, id: &JobId) -> Result<JobEvents> {
        self.read::<ListJobEvents>(id, "")
    }

    /// `POST /v1/jobs/estimate`.
    pub fn job_price(&self, request: &PriceRequest) -> Result<JobPrice> {
        self.post(&path::<EstimateJobPrice>("", ""), request)
    }

    /// The effect that a staking transaction would have. [`Self::check_stake`] also waits for the quorum's verdict.
    pub fn stake_preview(&self, request: &StakePreviewRequest) -> Result<StakePreview> {
        self.post(&path::<PreviewStake>("", ""), request)
    }

    // Statements and outputs are not public here, so that callers get them only after verification.
    pub(crate) fn job_statement(&self, id: &JobId) -> Result<EncodedStatement> {
        self.get(&path::<GetStatement>(id, ""))
    }

    pub(crate) fn job_output(&self, id: &JobId, grant: &OutputGrant) -> Result<Vec<u8>> {
        let grant = hex::encode(encode(grant));
        let header = (OUTPUT_GRANT_HEADER, grant.as_str());
        self.fetch_with(&path::<GetOutput>(id, ""), header, self.timeouts().file)
    }

    /// `GET /v1/models`: all pages.
    pub fn models(&self) -> Result<Vec<ModelInfo>> {
        let mut query = "?limit=100".to_owned();
        let mut models = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = self.read::<ListModels>("", &query)?;
            models.extend(page.models);
            let Some(after) = page.after else {
                return Ok(models);
            };
            query = format!("?limit=100&after={after}");
        }
        refuse!(ErrorCode::ApiBadRequest, "the list of models has more than {PAGES_MAX} pages")
    }

    /// `GET /v1/registry/{root}`.
    pub fn registry_entry(&self, root: &Digest) -> Result<RegistryEntry> {
        self.read_registry_entry(root, "")
    }

    /// As [`Self::registry_entry`], with the deposit of this account or its member as `own_deposit`.
    pub fn registry_entry_for(&self, root: &Digest, account: Address) -> Result<RegistryEntry> {
        self.read_registry_entry(root, &format!("?account={account}"))
    }

    fn read_registry_entry(&self, root: &Digest, query: &str) -> Result<RegistryEntry> {
        let entry = self.read::<GetRegistryEntry>(root, query)?;
        require_same("model", root, &entry.root)?;
        Ok(entry)
    }

    /// `GET /v1/registry`: all pages. With an account, each entry has its deposit as `own_deposit`.
    pub fn registry(&self, account: Option<Address>) -> Result<Registry> {
        let account = account.map(|account| format!("&account={account}")).unwrap_or_default();
        let query = format!("?limit=100{account}");
        let mut list = self.read::<ListRegistry>("", &query)?;
        for _ in 0..PAGES_MAX {
            let Some(after) = list.after else {
                return Ok(list);
            };
            let page = self.read::<ListRegistry>("", &format!("{query}&after={after}"))?;
            list.models.extend(page.models);
            list.after = page.after;
        }
        refuse!(ErrorCode::ApiBadRequest, "the registry has more than {PAGES_MAX} pages")
    }

    pub(crate) fn model(&self, root: &Digest) -> Result<ModelDetails> {
        self.read::<GetModel>(root, "")
    }

    /// Offers the manifest with this root. Returns the hashes of the chunks that this account still
    /// has to upload; the node stores the manifest only if there are none.
    pub(crate) fn post_manifest(
        &self,
        root: &Digest,
        manifest: &[u8],
        model: Option<Digest>,
    ) -> Result<Vec<Digest>> {
        let path = path::<PutManifest>("", &model_query(model));
        let answer = self.post_bytes(&path, BINARY, manifest, self.timeouts().file)?;
        let answer: ManifestResult = parse_json(&answer)?;
        require_same("manifest", root, &answer.root)?;
        Ok(answer.missing)
    }

    pub(crate) fn put_chunk(
        &self,
        sha256: &Digest,
        chunk: &[u8],
        model: Option<Digest>,
    ) -> Result<()> {
        self.put_bytes(&path::<PutChunk>(sha256, &model_query(model)), chunk).map(drop)
    }

    /// A part of a stored file, from `offset` on.
    pub(crate) fn blob(&self, sha256: &Digest, offset: u64) -> Result<Vec<u8>> {
        self.get_bytes(&path::<GetChunk>(sha256, &format!("?offset={offset}")))
    }

    /// `GET /v1/evidence`.
    pub fn evidence_list(&self) -> Result<EvidenceList> {
        let list = self.read::<ListEvidence>("", "")?;
        list.evidence.iter().try_for_each(check_evidence_id)?;
        Ok(list)
    }

    /// `GET /v1/evidence/{id}`.
    pub fn evidence(&self, id: &str) -> Result<EvidenceItem> {
        let range = IdRange::parse(id, ErrorCode::EvidenceUnknown)?;
        let item = self.read::<GetEvidence>(id, "")?;
        require_in("piece of evidence", id, range, &item.evidence.id.0)?;
        check_evidence_id(&item.evidence)?;
        Ok(item)
    }

    /// `GET /v1/slashes`.
    pub fn slashes(&self) -> Result<SlashList> {
        self.read::<ListSlashes>("", "")
    }

    /// `GET /v1/network`.
    pub fn network(&self) -> Result<Network> {
        self.read::<GetNetwork>("", "")
    }

    /// `GET /v1/peers`.
    pub fn peers(&self) -> Result<PeerList> {
        self.read::<ListPeers>("", "")
    }

    /// `GET /v1/sandbox`.
    pub fn sandbox(&self) -> Result<Sandbox> {
        self.read::<GetSandbox>("", "")
    }

    /// `GET /v1/audit/checkpoint`.
    pub fn audit_checkpoint(&self) -> Result<AuditCheckpoint> {
        self.read::<GetAuditCheckpoint>("", "")
    }

    /// `GET /v1/audit/anchors`.
    pub fn audit_anchors(&self) -> Result<AuditAnchors> {
        self.read::<ListAuditAnchors>("", "")
    }
}

/// The path of a route with its parameter, if it has one, followed by the query.
fn path<E: Endpoint>(parameter: impl Display, query: &str) -> String {
    match (E::PATH.split_once('{'), E::PATH.split_once('}')) {
        (Some((before, _)), Some((_, after))) => format!("{before}{parameter}{after}{query}"),
        _ => format!("{}{query}", E::PATH),
    }
}

/// Converts either form of a validator's id to the form `palval1…`.
fn parse_validator_id(text: &str) -> Result<String> {
    let id = ValidatorId::from_text(text).ok().or_else(|| text.parse().ok());
    id.map(|id| id.to_text()).ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, text))
}

/// Fails unless the id is that of the described offence. Without the round it cannot be computed.
fn check_evidence_id(evidence: &Evidence) -> Result<()> {
    let kind = match evidence.kind {
        palisade_api::evidence::EvidenceKind::DoubleVote => EvidenceKind::DoubleVote,
        palisade_api::evidence::EvidenceKind::DoubleProposal => EvidenceKind::DoubleProposal,
    };
    let computed =
        evidence.round.map(|round| evidence_id(kind, &evidence.validator, evidence.height, round));
    if computed.is_some_and(|id| id != evidence.id) {
        return Err(faulty_node(format!(
            "the node describes another offence than that of evidence {}",
            evidence.id
        )));
    }
    Ok(())
}

fn require_same<T: PartialEq + Display>(subject: &str, asked: T, answered: T) -> Result<()> {
    if asked == answered { Ok(()) } else { Err(other_subject(subject, asked, answered)) }
}

fn require_in(subject: &str, prefix: &str, range: IdRange, answered: &Digest) -> Result<()> {
    if range.contains(answered) { Ok(()) } else { Err(other_subject(subject, prefix, answered)) }
}

fn other_subject(subject: &str, asked: impl Display, answered: impl Display) -> Problem {
    faulty_node(format!("the node returned a different {subject} for {asked}: {answered}"))
}

/// Percent-encodes a text, so that it stays one segment of a path or one value of a query.
fn escape(text: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(escape).collect()
}
