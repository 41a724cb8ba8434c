//! The paying client's [`TrustedHeader`], and how it moves forward.
//!
//! More than two thirds of its validators prove a header. If others have signed one, the client
//! follows the changes of the set through a node's blocks, or else asks its [`CheckpointSource`].
//! Older blocks are proven by the history, never by the signatures of former validators.

mod cache;

use std::time::Duration;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_protocol::block::{Block, Header};
use palisade_protocol::history::{Checkpoint, HistoryPath, results_root};
use palisade_protocol::light_client::{CatchUp, LightBlock, TrustError, TrustedHeader};
use palisade_protocol::units::TimeMs;
use palisade_terminal::Task;

use crate::client::Client;
use crate::error::{Result, false_proof};
use crate::transport::{POLL_INTERVAL, Transport, optional};

/// A header of this age or less needs no catching up.
const RECENT: Duration = Duration::from_secs(60);

impl Client {
    /// Follows the validators' signatures up to the newest block, and returns its header. Payments
    /// do this when they need to. A program that may be idle for days should call it regularly.
    ///
    /// # Errors
    /// `checkpoint.needed` if the trusted header is older than the unbonding period or no node's
    /// blocks lead on from it, and the checkpoint source does not help.
    pub fn catch_up(&self) -> Result<TrustedHeader> {
        let ask = |node: &Transport| {
            let block = node.light_block(None)?;
            Ok((block.clone(), (node.clone(), block)))
        };
        let (_, (node, block)) = self.ask_newest(RECENT, ask)?;
        // A node that withholds the leaf only seems to be a block behind.
        drop(self.add_own_leaf(&node, &block));
        self.trusted()
    }

    /// Extends the trusted history by the newest block, if that has statements, of which a user may have a
    /// proof already.
    fn add_own_leaf(&self, node: &Transport, block: &LightBlock) -> Result<()> {
        let Header { history, results, .. } = block.header;
        let has_statements = results.is_some_and(|results| results.root != results_root(&[]));
        if has_statements && self.trusted()?.history() == history {
            let path = node.history_path(history.size, history.size.saturating_add(1))?;
            self.step(|trusted| trusted.follow_to_leaf(block, &path))?;
        }
        Ok(())
    }

    /// Asks for something that comes with a node's newest light block, and verifies that block. A node
    /// could hide the present behind an old block, so after one the others are asked too.
    pub(crate) fn ask_newest<T>(
        &self,
        age_max: Duration,
        ask: impl Fn(&Transport) -> Result<(LightBlock, T)>,
    ) -> Result<(Header, T)> {
        let ask_all = || {
            let known = self.trusted()?.height();
            let mut old = Vec::new();
            let recent = self.transport.on_any_node(|node| {
                let (block, value) = self.ask_and_follow(node, &ask)?;
                // Valid signatures do not show that a block is the newest, so its height and age are
                // checked too.
                if block.header.height >= known && age(block.header.time_ms) <= age_max {
                    return Ok((block.header, value));
                }
                old.push((block.header, value));
                refuse!(ErrorCode::ApiNotReady, "{} is behind", node.url())
            });
            Ok::<_, Problem>((recent, old.into_iter().max_by_key(|(header, _)| header.height)))
        };
        let (mut recent, mut old) = ask_all()?;
        // No node's blocks lead on from the trusted header. Only the checkpoint source can bridge that.
        if let Some(stuck) = recent.as_ref().err().filter(|it| it.code == ErrorCode::ProofFalse) {
            match self.ask_source(&stuck.detail) {
                Ok(_) => (recent, old) = ask_all()?,
                Err(problem) => recent = Err(problem),
            }
        }
        // If no node has a recent block, the chain may have stopped, and the newest verified one is the
        // best there is.
        recent.or_else(|problem| match problem.code {
            ErrorCode::ProofFalse => old.ok_or_else(|| checkpoint_needed(problem.detail)),
            _ => old.ok_or(problem),
        })
    }

    /// Asks one node, and verifies the block of its answer. A client that has followed the last block of a
    /// validator set no longer trusts its signers, so it then waits for the first block of the next set.
    pub(crate) fn ask_and_follow<T>(
        &self,
        node: &Transport,
        ask: impl Fn(&Transport) -> Result<(LightBlock, T)>,
    ) -> Result<(LightBlock, T)> {
        let deadline = self.next_header_deadline();
        loop {
            let (block, value) = ask(node)?;
            let Err(problem) = self.follow_through(node, &block) else {
                return Ok((block, value));
            };
            let trusted = self.trusted()?;
            let is_known = (block.header.height, block.header.time_ms, &block.next_set)
                == (trusted.height(), trusted.time_ms(), trusted.set());
            if problem.code != ErrorCode::ProofFalse || !is_known {
                return Err(problem);
            }
            if deadline.passed() {
                refuse!(
                    ErrorCode::ApiNotReady,
                    "{} has no block of the current validators yet",
                    node.url()
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// The trusted header, which has not expired.
    pub(crate) fn trusted(&self) -> Result<TrustedHeader> {
        let mut held = self.trust.header.lock();
        if held.as_ref().is_none_or(|header| age(header.time_ms()) > RECENT) {
            // Another process may have caught up.
            let genesis = self.trust.origin().is_none().then_some(self.genesis());
            let known = [genesis.map(TrustedHeader::of_genesis), self.read_cache(), held.take()];
            *held = known.into_iter().flatten().max_by_key(TrustedHeader::height);
        }
        let reason = match &*held {
            Some(header) if !self.has_expired(header) => return Ok(header.clone()),
            Some(_) => "the trusted header is older than the unbonding period",
            None => "the client has no trusted header yet",
        };
        // `ask_source` takes this lock again.
        drop(held);
        self.ask_source(reason)
    }

    /// After the unbonding period, its validators may have no stake left to lose by lying.
    fn has_expired(&self, header: &TrustedHeader) -> bool {
        let period = Duration::from_millis(self.genesis.params.unbonding_ms.0);
        !self.genesis.is_local() && age(header.time_ms()) > period
    }

    /// Moves on to the last block of the source's checkpoint. `reason` says why that is needed.
    fn ask_source(&self, reason: &str) -> Result<TrustedHeader> {
        let source = self.trust.source.as_ref().ok_or_else(|| checkpoint_needed(reason))?;
        let failed = |cause: &str| checkpoint_needed(format!("{reason}; {source}: {cause}"));
        let checkpoint = source.fetch().map_err(|problem| failed(&problem.detail))?;
        let header = self.with_next_header(|node| {
            // A header does not name its chain, and a source may be of another one by mistake.
            self.height_in(&node.status()?)?;
            let last = node.checkpoint_block(checkpoint.size)?;
            TrustedHeader::of_checkpoint(&self.genesis, checkpoint, &last).map_err(false_proof)
        });
        let header = header.map_err(|problem| failed(&problem.detail))?;
        if self.has_expired(&header) {
            return Err(failed("its last block is older than the unbonding period"));
        }
        self.advance(&mut self.trust.header.lock(), header.clone());
        Ok(header)
    }

    fn advance(&self, held: &mut Option<TrustedHeader>, new: TrustedHeader) {
        // Trust only moves forward. An older header would bring back validators that have retired.
        let progress = |header: &TrustedHeader| (header.height(), header.history().size);
        if held.as_ref().is_none_or(|old| progress(&new) > progress(old)) {
            self.update_cache(held.as_ref(), &new);
            *held = Some(new);
        }
    }

    /// Applies a step of the light client under the lock, so that it never uses validators that
    /// another thread has seen retire.
    pub(crate) fn step<T>(
        &self,
        step: impl FnOnce(&mut TrustedHeader) -> Result<T, TrustError>,
    ) -> Result<T> {
        let loaded = self.trusted()?;
        let mut held = self.trust.header.lock();
        let mut header = held.clone().unwrap_or(loaded);
        let result = step(&mut header);
        // Also after an error: a step may have verified some headers before it failed.
        self.advance(&mut held, header);
        result.map_err(|error| false_proof(format!("the node's header is not proven: {error}")))
    }

    /// Verifies a light block. If the validators have changed, `node` supplies the blocks between.
    pub(crate) fn follow_through(&self, node: &Transport, block: &LightBlock) -> Result<()> {
        let mut search = CatchUp::to(block.clone());
        let deadline = Deadline::after(node.timeouts().file);
        // A node of another chain has other signatures without being faulty.
        let explain = |problem| match node.status() {
            Ok(status) => self.height_in(&status).err().unwrap_or(problem),
            Err(_) => problem,
        };
        let mut task = None;
        while let Some(height) = self.step(|trusted| search.step(trusted)).map_err(explain)? {
            task.get_or_insert_with(|| Task::new("verifying changes of the validators"))
                .detail(format!("height {height}"));
            if deadline.passed() {
                refuse!(ErrorCode::ApiTimeout, "{} took too long to send its blocks", node.url());
            }
            search.supply(
                height,
                match node.light_block(Some(height)) {
                    Err(problem) if problem.code == ErrorCode::BlockPruned => None,
                    found => optional(found)?,
                },
            );
        }
        Ok(())
    }

    /// The path of a leaf in the trusted history, and the checkpoint that ends with the leaf.
    pub(crate) fn trusted_path(
        &self,
        node: &Transport,
        index: u64,
    ) -> Result<(HistoryPath, Checkpoint)> {
        let mut history = self.trusted()?.history();
        if index >= history.size {
            history = self.catch_up()?.history();
        }
        if index >= history.size {
            refuse!(ErrorCode::HistoryUnknown, "the proven history has {} blocks", history.size);
        }
        let path = node.history_path(index, history.size)?;
        // The index is compared too, because the true path of another leaf would pass.
        let prefix = path.prefix_of(&history).filter(|_| path.index == index);
        Ok((path, prefix.ok_or_else(|| false_proof("the node's path in the history is false"))?))
    }

    /// Asks each node in turn, and again for a short time while the answer needs another block.
    pub(crate) fn with_next_header<T>(&self, ask: impl Fn(&Transport) -> Result<T>) -> Result<T> {
        let deadline = self.next_header_deadline();
        loop {
            match self.transport.on_any_node(&ask) {
                Err(problem) if problem.code == ErrorCode::HistoryUnknown && !deadline.passed() => {
                    std::thread::sleep(POLL_INTERVAL);
                }
                answer => return answer,
            }
        }
    }

    /// Verifies that the chain has committed a block. Only a later header shows that, so for the
    /// newest block this waits for the next.
    ///
    /// # Errors
    /// `proof.false` if the chain has another block at this height.
    pub fn check_certified(&self, block: &Block) -> Result<()> {
        self.with_next_header(|node| self.check_committed(node, &block.header))
    }

    pub(crate) fn check_committed(&self, node: &Transport, header: &Header) -> Result<()> {
        let height = header.height;
        // The next header names the committed block as its parent. If that header cannot be verified, as
        // when its signers have retired, the trusted history proves the block instead.
        let committed = match optional(node.light_block(Some(height.next())))? {
            Some(next) if self.follow_through(node, &next).is_ok() => next.header.parent,
            _ => {
                let index = self.genesis.history.size().saturating_add(height.previous().0);
                let (_, checkpoint) = self.trusted_path(node, index)?;
                let last = node.checkpoint_block(checkpoint.size)?;
                if last.checkpoint() != checkpoint {
                    return Err(false_proof(TrustError::Checkpoint(checkpoint)));
                }
                last.header.id().0
            }
        };
        if committed != header.id().0 {
            refuse!(ErrorCode::ProofFalse, "block {height}: the chain has committed another block");
        }
        Ok(())
    }
}

fn age(time: TimeMs) -> Duration {
    Duration::from_millis(palisade_clock::wall().0.saturating_sub(time.0))
}

fn checkpoint_needed(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::CheckpointNeeded, detail)
}
