//! A history that a test writes block by block, and the archive of an honest node for it.

use std::ops::Range;

use palisade_primitives::archive::{ArchivePage, ArchivedBlock, EncodedHeader};
use palisade_primitives::digest::{Address, Digest, JobId, sha256};
use palisade_primitives::history::{Checkpoint, HistoryPath, StatementPath};
use palisade_primitives::job_files::{
    RequestLimits, RequestRecord, encode_input, encode_output, root_of_output,
};
use palisade_primitives::manifest::InputManifest;
use palisade_primitives::merkle::{Frontier, MerkleTree};
use palisade_primitives::statement::{AttestedRun, ListedName, Statement};
use palisade_primitives::units::{Fuel, TimeMs};
use palisade_proof::audit::{Period, PeriodCheck, PeriodError, ProvenPeriod};
use palisade_proof::{JobProofs, Proof};
use palisade_requests::Policy;
use serde_json::{Value, json};

use crate::jobs::{SECRET, SampleJob};

/// The first time of the audited period, and the first after it.
pub(super) const START: u64 = 1_803_859_200_000;
pub(super) const END: u64 = START + 31 * 86_400_000;
pub(super) const MARCH: Period = Period { start: TimeMs(START), end: Some(TimeMs(END)) };

pub(super) const BANK: &str = "bank.example";
pub(super) const CREDIT: &str = "audit.example/credit";

/// The root of a model.
pub(super) fn model(name: &str) -> Digest {
    sha256(name.as_bytes())
}

/// An application that the credit model has decided. It declines from a score of 0.3.
pub(super) fn application(reference: impl Into<Value>, income: u32, score: f32) -> SampleJob {
    let policy: Policy = "bad:approved=0,declined=0.3".parse().unwrap();
    let row = json!({"housing": "rent", "income": income});
    let labels = json!([{"label": "bad", "score": score}]);
    SampleJob::of(
        json!({"task": "table", "row": row, "reference": reference.into()}),
        json!({"type": "table", "decision": policy.decide(score), "labels": labels}),
    )
}

pub(super) fn approved(reference: &str) -> SampleJob {
    application(reference, 52_000, 0.1)
}

pub(super) fn declined(reference: &str) -> SampleJob {
    application(reference, 31_000, 0.31)
}

/// A job that no block has decided yet. It is the bank's, and names the credit model by its listing.
pub(super) struct UndecidedJob {
    pub(super) statement: Statement,
    /// Input and output; `None` if it ends without an output.
    files: Option<(Vec<u8>, Vec<u8>)>,
}

impl UndecidedJob {
    /// Of each of `requests`, only request and response count. `name` makes the job's id.
    pub(super) fn new(name: &str, requests: &[SampleJob]) -> Self {
        let job = JobId(sha256(name.as_bytes()));
        let limits = RequestLimits { fuel: Fuel(1), memory_bytes: 1, response_bytes: 512 };
        let records = (0..).zip(requests).map(|(index, one)| {
            let request = RequestRecord { limits, bytes: &one.request };
            (request, request.respond(&SECRET, &job, index, &one.response))
        });
        let (requests, responses): (Vec<_>, Vec<_>) = records.unzip();
        let input = encode_input(&SECRET, &requests).unwrap();
        let output = encode_output(&responses).unwrap();
        let result_root = root_of_output(&output).unwrap();
        let statement = Statement {
            job,
            client_name: Some(BANK.parse().unwrap()),
            model_root: model(CREDIT),
            listing: Some(ListedName { name: CREDIT.parse().unwrap(), time_ms: TimeMs(1) }),
            input_root: InputManifest::of(&input).root(),
            run: Some(AttestedRun { result_root, output_bytes: 0, fuel: Fuel(1) }),
            ..SampleJob::score().statement()
        };
        Self { statement, files: Some((input, output)) }
    }

    pub(super) fn without_output(name: &str, outcome: &str) -> Self {
        let statement = Self::new(name, &[approved(name)]).statement;
        Self {
            statement: Statement { outcome: outcome.into(), run: None, ..statement },
            files: None,
        }
    }

    pub(super) fn sent_by(mut self, wallet: u8, member: Option<&str>) -> Self {
        self.statement.client = Address([wallet; 20]);
        self.statement.client_name = member.map(|name| name.parse().unwrap());
        self
    }

    pub(super) fn for_model(mut self, root: Digest, listing: Option<&str>) -> Self {
        self.statement.model_root = root;
        self.statement.listing =
            listing.map(|name| ListedName { name: name.parse().unwrap(), time_ms: TimeMs(1) });
        self
    }
}

#[derive(Clone, Default)]
pub(super) struct TestHistory {
    pub(super) blocks: Vec<ArchivedBlock>,
}

impl TestHistory {
    /// Adds a block that has decided nothing, and whose header is kept.
    pub(super) fn add_header(&mut self, time: u64) {
        let height = self.size() + 1;
        let header = [[1].as_slice(), &height.to_be_bytes(), &time.to_be_bytes()].concat();
        let header = EncodedHeader(header);
        self.blocks.push(ArchivedBlock {
            id: header.id(),
            header: Some(header),
            statements: vec![],
        });
    }

    /// Adds a block of which only the id is kept.
    pub(super) fn add_idle(&mut self, time: u64) -> &mut ArchivedBlock {
        self.add_header(time);
        let block = self.blocks.last_mut().unwrap();
        block.header = None;
        block
    }

    /// Adds a block that decides one job, and returns the proof of each request, or else that of the job.
    pub(super) fn decide(&mut self, time: u64, order: UndecidedJob) -> Vec<Proof> {
        let statement = Statement { time_ms: TimeMs(time), ..order.statement };
        let before = self.frontier(self.size());
        let block = self.add_idle(time);
        block.statements.push(statement.clone());
        let results = MerkleTree::new(vec![statement.leaf_hash()]);
        let path = StatementPath::new(&results, 0, block.id, &before).unwrap();
        let job = Proof::new(statement, path).unwrap();
        let Some((input, output)) = order.files else { return vec![job] };
        let proofs = JobProofs::new(job, &output).unwrap().with_requests(&input).unwrap();
        (0..proofs.count()).map(|index| proofs.proof(index).unwrap()).collect()
    }

    pub(super) fn size(&self) -> u64 {
        self.blocks.len() as u64
    }

    fn slice(&self, indexes: Range<u64>) -> &[ArchivedBlock] {
        &self.blocks[indexes.start.try_into().unwrap()..indexes.end.try_into().unwrap()]
    }

    fn frontier(&self, size: u64) -> Frontier {
        self.slice(0..size).iter().map(ArchivedBlock::leaf).collect()
    }

    pub(super) fn checkpoint(&self) -> Checkpoint {
        Checkpoint::of(&self.frontier(self.size()))
    }

    pub(super) fn page(&self, indexes: Range<u64>) -> ArchivePage {
        let tree = MerkleTree::new(self.blocks.iter().map(ArchivedBlock::leaf).collect());
        let read = |subtree| tree.get(subtree).ok_or(());
        ArchivePage {
            before: self.frontier(indexes.start),
            path: HistoryPath::read(indexes.end - 1, self.size(), read).unwrap(),
            blocks: self.slice(indexes).to_vec(),
        }
    }

    /// Reads the period as a client does, in pages of `length` blocks from the block `first` on.
    pub(super) fn read(
        &self,
        period: Period,
        first: u64,
        length: u64,
    ) -> Result<(Vec<Statement>, ProvenPeriod), PeriodError> {
        let mut check = PeriodCheck::new(period, self.checkpoint());
        let mut statements = Vec::new();
        while !check.is_complete() {
            let next = check.next_index().unwrap_or(first);
            statements.extend(check.add_page(self.page(next..self.size().min(next + length)))?);
        }
        Ok((statements, check.finish()?))
    }
}
