//! Turns an order into a job that can be signed: its price, a ready model, and the uploaded input.

use std::sync::Arc;

use palisade_api::ErrorCode;
use palisade_keystore::format::random;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::{JobSecret, JobSpec, input_proof};
use palisade_protocol::tx::{SubmitJob, TxBody};

use super::Quote;
use super::attempts::OrderState;
use super::batch::Batch;
use super::quote::spec_of;
use crate::client::Client;
use crate::error::Result;
use crate::models::JobInput;
use crate::payments::{JobFiles, NonceSlot, Payment};
use crate::signed_tx::SignedTx;

/// A job that lacks only its nonce and the height from which its expiry counts.
#[derive(Debug)]
pub(super) struct PreparedJob<'a> {
    files: JobFiles<'a>,
    batch: Arc<Batch<'a>>,
    spec: JobSpec,
    pub(super) quote: Quote,
    is_fuel_limit_given: bool,
}

impl<'a> PreparedJob<'a> {
    /// Signs the job, unless it repeats a rejected one.
    pub(super) fn sign(&self, client: &Client, slot: NonceSlot<'_>) -> (JobId, Payment<'a>) {
        let chain = &client.genesis.chain_id;
        let wallet = self.files.wallet;
        let (spec, payment) = self.rejected_before(slot).unwrap_or_else(|| {
            let spec =
                JobSpec { expiry: slot.height.plus(self.quote.expiry_blocks), ..self.spec.clone() };
            let body = TxBody::SubmitJob(SubmitJob { spec: spec.clone() });
            let blocks = SignedTx::valid_blocks(&client.genesis.params);
            let tx = SignedTx::sign(chain, &wallet.key, slot.nonce, slot.height, blocks, body);
            (spec, Payment::of_job(tx, self.files.clone()))
        });
        let id = spec.job_id(chain, &wallet.address(), payment.tx.nonce);
        client.transport.progress(&format!("job {id}"));
        (id, payment)
    }

    /// The first rejected job that differs from this one only in secret, price, priority fee, expiry
    /// and a fuel limit that the client has chosen. If it has the slot's nonce, at most one of the two
    /// is included, so a new one may correct those.
    fn rejected_before(&self, slot: NonceSlot<'_>) -> Option<(JobSpec, Payment<'a>)> {
        let own = &self.spec;
        let equal = slot.rejected.iter().filter_map(|earlier| {
            let secret = earlier.secret?;
            let TxBody::SubmitJob(SubmitJob { spec, .. }) = earlier.tx.body()? else {
                return None;
            };
            let is_alike = (&spec.model, &spec.listing, &spec.params, spec.input.file_bytes)
                == (&own.model, &own.listing, &own.params, own.input.file_bytes)
                && (spec.fuel_limit == own.fuel_limit || !self.is_fuel_limit_given);
            // Only the root of the earlier input is known. The requests are equal if they give that root
            // with the earlier secret.
            let input = is_alike.then(|| self.batch.input(&secret, spec.limits()).ok())?;
            let input = Arc::new(input.filter(|input| input.root() == spec.input_root())?);
            let files = JobFiles { input, ..self.files.clone() };
            Some((spec, Payment::of_job(earlier.tx.clone(), files)))
        });
        let first = equal.min_by_key(|(_, payment)| payment.tx.nonce);
        first.filter(|(_, payment)| payment.tx.nonce != slot.nonce)
    }

    /// The input of a payment that [`Self::sign`] has made.
    pub(super) fn input_of(&self, payment: &Payment<'a>) -> Arc<JobInput> {
        Arc::clone(&payment.files.as_ref().unwrap_or(&self.files).input)
    }
}

impl<'a> OrderState<'a> {
    /// Does all that may take long before the account is locked and the job is signed.
    pub(super) fn prepare(&mut self) -> Result<PreparedJob<'a>> {
        let client = self.client;
        let account = self.wallet.address();
        let batch = Arc::clone(&self.batch);
        client.check_access(account)?;
        // The quote comes before the model is pushed, so that an order which exceeds its limit does not pay
        // the model's fee.
        let quote = self.quote()?;
        self.make_ready(quote.price)?;
        let spec = spec_of(&batch, quote.fuel_limit, &client.params()?);
        let files = JobFiles {
            wallet: self.wallet,
            model: self.order.model,
            on_shortage: self.order.on_shortage(),
            input: Arc::new(batch.input(&JobSecret(random()?), spec.limits())?),
            positions: batch.positions.as_slice().into(),
            first_job: self.first_job,
        };
        if !files.input.is_small() {
            // The node that takes the upload becomes the current one, and so gets the transaction.
            let uploaded = client.transport.on_any_ready_node(|node| {
                client.height_in(&node.check_ready()?)?;
                client.upload_large_input(node, &files)
            });
            // Nodes take uploads only from accounts with a balance.
            uploaded.map_err(|problem| match problem.code {
                ErrorCode::AuthRole => {
                    client.shortfall(&account, "the job", quote.price).unwrap_or(problem)
                }
                _ => problem,
            })?;
        }
        if self.order.expiry_blocks.is_some() {
            // A short expiry must count from the present height.
            client.accounts.forget_view(&account);
        }
        let spec = JobSpec {
            input: files.input.manifest.reference(),
            input_proof: input_proof(&account, &files.input.bundle),
            max_price: quote.price,
            priority_fee: quote.priority_fee,
            ..spec
        };
        Ok(PreparedJob {
            files,
            batch,
            spec,
            quote,
            is_fuel_limit_given: self.order.fuel_limit.is_some(),
        })
    }
}
