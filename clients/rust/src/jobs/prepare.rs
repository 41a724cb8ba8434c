//! Turns an order into a job that can be signed: a fresh secret, the uploads and the price.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_api::jobs::{JobPrice, PriceRequest};
use palisade_clock::Deadline;
use palisade_protocol::call_order::first_call_max;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use palisade_protocol::job::{JobParams, JobSecret, JobSpec, input_proof};
use palisade_protocol::light_client::TrustedHeader;
use palisade_protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use palisade_protocol::manifest::ModelKind;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{SubmitJob, TxBody};
use palisade_protocol::units::{Amount, Fuel, Height};

use super::{EXPIRY_BLOCKS, JobOrder};
use crate::payments::{Payment, Slot};
use crate::{Client, Input, Model, Result, SignedTx, Transport, Wallet, lock};

/// Time for which a node's price is used for further jobs of the same size.
const PRICE_AGE_MAX: Duration = Duration::from_secs(10);

/// Fuel limit, length of the model and length of the input.
type JobSize = (Fuel, u64, u64);

/// What a client remembers, so that it need not ask a node again for each job.
#[derive(Debug, Default)]
pub(crate) struct Preparations {
    /// The URL of a node, and the root of a model that it has.
    uploaded: Mutex<BTreeSet<(String, Digest)>>,
    /// Held during the upload of a model, which a node accepts only once at a time.
    uploading: Mutex<()>,
    prices: Mutex<BTreeMap<JobSize, (JobPrice, Deadline)>>,
}

/// The files of a job, and the key that may upload them.
#[derive(Clone, Debug)]
pub(crate) struct JobFiles<'a> {
    pub(super) wallet: &'a Wallet,
    pub(super) model: &'a Model,
    /// With the secret of this job.
    pub(crate) input: Arc<Input>,
    /// Whether the client has drawn the secret, so that the caller depends on no particular one.
    pub(super) is_secret_drawn: bool,
}

impl JobFiles<'_> {
    pub(crate) fn drawn_secret(&self) -> Option<JobSecret> {
        self.input.secret().filter(|_| self.is_secret_drawn)
    }
}

/// A job that lacks only its nonce and the height from which its expiry counts.
#[derive(Debug)]
pub(super) struct PreparedJob<'a> {
    pub(super) files: JobFiles<'a>,
    spec: JobSpec,
    expiry_blocks: u64,
}

impl<'a> PreparedJob<'a> {
    pub(super) const fn max_price(&self) -> Amount {
        self.spec.max_price
    }

    /// Signs the job, unless it repeats a rejected one.
    pub(super) fn sign(&self, client: &Client, slot: Slot<'_>) -> (JobId, Payment<'a>) {
        let (chain, wallet) = (&client.genesis.chain_id, self.files.wallet);
        let (spec, payment) = self.rejected_before(slot).unwrap_or_else(|| {
            let spec =
                JobSpec { expiry: slot.height.plus(self.expiry_blocks), ..self.spec.clone() };
            let body = TxBody::SubmitJob(SubmitJob { spec: spec.clone(), sponsor: None });
            let tx = SignedTx::sign(chain, &wallet.key, slot.nonce, slot.height, body);
            (spec, Payment::of_job(tx, self.files.clone()))
        });
        let id = spec.job_id(chain, &wallet.address(), payment.tx.nonce);
        client.transport.progress(&format!("job {id}"));
        (id, payment)
    }

    /// The first rejected job that differs from this one only in secret, price and expiry. If it has
    /// the slot's nonce, at most one of the two is included, so a new one may correct those.
    fn rejected_before(&self, slot: Slot<'_>) -> Option<(JobSpec, Payment<'a>)> {
        let own = &self.spec;
        let equal = slot.rejected.iter().filter_map(|earlier| {
            let secret = earlier.secret.filter(|_| self.files.is_secret_drawn)?;
            let TxBody::SubmitJob(SubmitJob { spec, .. }) = earlier.tx.body()? else {
                return None;
            };
            let is_alike = (&spec.model, &spec.params, spec.fuel_limit, spec.input.file_bytes)
                == (&own.model, &own.params, own.fuel_limit, own.input.file_bytes);
            let input = is_alike.then(|| self.files.input.with_secret(&secret));
            let input = Arc::new(input.filter(|input| input.root() == spec.input_root())?);
            let files = JobFiles { input, ..self.files.clone() };
            Some((spec, Payment::of_job(earlier.tx.clone(), files)))
        });
        let first = equal.min_by_key(|(_, payment)| payment.tx.nonce);
        first.filter(|(_, payment)| payment.tx.nonce != slot.nonce)
    }

    /// The input of a payment that [`Self::sign`] has made.
    pub(super) fn input_of(&self, payment: &Payment<'a>) -> Arc<Input> {
        Arc::clone(&payment.files.as_ref().unwrap_or(&self.files).input)
    }
}

impl Client {
    /// The amount that a job locks unless its order names one. What it does not use is refunded.
    ///
    /// It depends on the number of validators that a first call needs, so a node is asked. The
    /// answer is kept within what [`Self::params`] allow for the trusted and for the largest validator set.
    pub fn price(&self, order: &JobOrder<'_>) -> Result<Amount> {
        Ok(self.quote(&Self::spec_of(order, order.input, &self.params()?))?.max_price)
    }

    fn quote(&self, spec: &JobSpec) -> Result<JobPrice> {
        let (prices, params) = (&self.preparations.prices, self.params()?);
        let (model_bytes, input_bytes) = (spec.model.file_bytes, spec.input.file_bytes);
        let key = (spec.fuel_limit, model_bytes, input_bytes);
        if let Some((price, _)) = lock(prices).get(&key).filter(|(_, until)| !until.passed()) {
            return Ok(price.clone());
        }
        let output_bytes = Some(spec.params.out_bytes);
        let request =
            PriceRequest { fuel_limit: spec.fuel_limit, model_bytes, input_bytes, output_bytes };
        let mut price = self.transport.on_any_ready_node(|node| node.job_price(&request))?;
        let seats_max = u16::try_from(params.validators_max).unwrap_or(u16::MAX);
        // With too low a price, one node could make all the others reject the job.
        let least = |header: TrustedHeader| params.price_min(spec, first_call_max(header.set()));
        if price.max_price < least(self.trusted()?) {
            price.max_price = price.max_price.max(least(self.catch_up()?));
        }
        price.max_price = price.max_price.min(params.price_min(spec, seats_max));
        let mut prices = lock(prices);
        prices.retain(|_, (_, until)| !until.passed());
        prices.insert(key, (price.clone(), Deadline::after(PRICE_AGE_MAX)));
        Ok(price)
    }

    /// The specification of a job, without what depends on its client, its price or the height.
    fn spec_of(order: &JobOrder<'_>, input: &Input, params: &Params) -> JobSpec {
        JobSpec {
            model: order.model.manifest.reference(),
            engine: match order.model.manifest.kind {
                ModelKind::Onnx => ENGINE_ONNX,
                ModelKind::Probe => ENGINE_PROBE,
            },
            input: input.manifest.reference(),
            input_proof: Digest::ZERO,
            params: JobParams { outputs: order.outputs.to_vec(), ..JobParams::of(params) },
            fuel_limit: order.fuel_limit,
            max_price: Amount::ZERO,
            expiry: Height::ZERO,
        }
    }

    /// Does all that may take long before the account is locked and a transaction is signed.
    pub(super) fn prepare<'a>(
        &self,
        wallet: &'a Wallet,
        order: &JobOrder<'a>,
    ) -> Result<PreparedJob<'a>> {
        let input = Arc::new(order.input.with_fresh_secret()?);
        self.prepare_files(
            JobFiles { wallet, model: order.model, input, is_secret_drawn: true },
            order,
        )
    }

    /// As [`Self::prepare`], for an input that has its secret.
    pub(super) fn prepare_files<'a>(
        &self,
        files: JobFiles<'a>,
        order: &JobOrder<'a>,
    ) -> Result<PreparedJob<'a>> {
        let (params, wallet) = (self.params()?, files.wallet);
        order.model.check_size(&params)?;
        order.model.check_outputs(order.outputs)?;
        order.input.check_size(&params)?;
        let mut spec = Self::spec_of(order, &files.input, &params);
        spec.input_proof = input_proof(&wallet.address(), &files.input.bundle);
        let has_model = |node: &Transport| {
            lock(&self.preparations.uploaded).contains(&(node.url().to_owned(), spec.model_root()))
        };
        if !files.input.is_small() || !has_model(&self.transport) {
            // The node that takes the uploads becomes the current one, and so gets the transaction.
            self.transport.on_any_ready_node(|node| {
                self.height_in(&node.check_ready()?)?;
                if !has_model(node) {
                    let _turn = lock(&self.preparations.uploading);
                    if !has_model(node) {
                        self.upload_model(node, &files)?;
                    }
                }
                self.upload_large_input(node, &files)
            })?;
        }
        spec.max_price = match order.max_price {
            Some(price) => price,
            None => self.quote(&spec)?.max_price,
        };
        let expiry_blocks = match order.expiry_blocks {
            Some(blocks) => {
                // A short expiry must count from the present height.
                self.sent.forget_view(&self.genesis.chain_id, &wallet.address());
                blocks
            }
            None => expiry_with_queue(self.quote(&spec)?.queue_blocks),
        };
        Ok(PreparedJob { files, spec, expiry_blocks })
    }

    /// Uploads the files to a node that says that it lacks one of them.
    pub(crate) fn upload_again(&self, node: &Transport, files: &JobFiles<'_>) -> Result<()> {
        let turn = lock(&self.preparations.uploading);
        self.upload_model(node, files)?;
        drop(turn);
        self.upload_large_input(node, files)
    }

    fn upload_model(&self, node: &Transport, files: &JobFiles<'_>) -> Result<()> {
        files.model.upload(&node.signed_by(files.wallet, self.genesis.chain_id))?;
        lock(&self.preparations.uploaded).insert((node.url().to_owned(), files.model.root()));
        Ok(())
    }

    fn upload_large_input(&self, node: &Transport, files: &JobFiles<'_>) -> Result<()> {
        if files.input.is_small() {
            return Ok(());
        }
        files.input.upload(&node.signed_by(files.wallet, self.genesis.chain_id))
    }

    /// Makes the next job ask for its price again. A rejected job may have had an outdated one.
    pub(super) fn forget_prices(&self) {
        lock(&self.preparations.prices).clear();
        *lock(&self.params) = None;
    }
}

fn expiry_with_queue(queue_blocks: u64) -> u64 {
    EXPIRY_BLOCKS.saturating_add(queue_blocks).min(JOB_EXPIRY_BLOCKS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_extends_the_expiry_up_to_the_ledgers_limit() {
        for (queue, expiry) in [(0, 500), (60, 560), (u64::MAX, JOB_EXPIRY_BLOCKS_MAX)] {
            assert_eq!(expiry_with_queue(queue), expiry, "{queue}");
        }
    }
}
