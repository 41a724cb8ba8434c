//! [`FinishedRequest`]: a request whose job has ended, with its proof and its costs.

use palisade_api::amount::format_pal;
use palisade_api::jobs::JobStatus;
use palisade_api::printable;
use palisade_proof::Proof;
use palisade_protocol::params::ModelPrice;
use palisade_protocol::statement;
use palisade_protocol::units::Amount;
use palisade_records::RecordId;
use palisade_requests::{RequestError, Response};
use palisade_sdk::ProvenJob;

use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;
use crate::shared::receipt::{Attester, Receipt};

/// A request whose end is proven, with the costs that the statement of its job does not have.
#[derive(Clone)]
pub(crate) struct FinishedRequest {
    pub(crate) proof: Proof,
    /// The fee of the job's transaction.
    pub(crate) fee: Amount,
    /// The cost of earlier attempts whose limits were too low.
    pub(crate) earlier_cost: Amount,
    /// What was paid to push the model. The fee includes that of the transaction.
    pub(crate) model_price: ModelPrice,
    /// Whether another call has recorded it, and has paid for it.
    pub(crate) is_earlier: bool,
}

impl FinishedRequest {
    pub(crate) fn of(proof: Proof) -> Self {
        Self {
            proof,
            fee: Amount::ZERO,
            earlier_cost: Amount::ZERO,
            model_price: ModelPrice::default(),
            is_earlier: false,
        }
    }

    pub(crate) fn earlier(proof: Proof) -> Self {
        Self { is_earlier: true, ..Self::of(proof) }
    }

    /// The response, unless it is an error. `at` is the position of the request in its call.
    pub(crate) fn answer(&self, at: usize, fields: Fields<'_>) -> Result<Response> {
        let id = RecordId::of(&self.proof);
        let response = self.proof.response().and_then(|bytes| Response::from_bytes(bytes).ok());
        let error = match response.ok_or_else(|| HttpRefusal::unexpected(id))? {
            Response::Error(error) => error,
            answer => return Ok(answer),
        };
        let refusal = fields.refuse(at, &error, &printable(&error.to_string()));
        let receipt = self.clone().receipt();
        let message = format!("{}. Its job has cost {}", refusal.message, format_pal(receipt.cost));
        Err(HttpRefusal { message, id: Some(id), receipt: Some(Box::new(receipt)), ..refusal })
    }

    /// The error in the response, if higher limits might avoid it.
    pub(crate) fn exceeded_limit(&self) -> Option<RequestError> {
        // Nearly all responses are answers, and those need not be decoded.
        let bytes = self.proof.response().filter(|bytes| RequestError::code_of(bytes).is_some())?;
        match Response::from_bytes(bytes).ok()? {
            Response::Error(
                error
                @ (RequestError::FuelExhausted { .. } | RequestError::ResponseTooLarge { .. }),
            ) => Some(error),
            _ => None,
        }
    }

    /// The error for a job without outputs, of which this is the proof.
    pub(crate) fn refusal_of_failed(self, job: &ProvenJob) -> HttpRefusal {
        let receipt = self.receipt();
        let cost = Amount(receipt.cost.saturating_add(receipt.earlier_cost));
        HttpRefusal::of_outcome(job.job(), &job.statement().outcome, cost)
            .with_receipt(job, receipt)
    }

    pub(crate) fn receipt(self) -> Receipt {
        let file = String::from_utf8(self.proof.to_bytes()).expect("a proof file is JSON");
        Receipt { proof: file, ..self.job_receipt() }
    }

    /// Its `proof` is only the end of the file, which all requests of the job share.
    pub(crate) fn job_receipt(&self) -> Receipt {
        let proof = &self.proof;
        let statement = proof.statement();
        let attester = |one: &statement::Attester| Attester {
            id: one.validator.to_text(),
            name: one.name.as_ref().map(ToString::to_string).unwrap_or_default(),
        };
        let (status, reason) = JobStatus::of_outcome(&statement.outcome);
        Receipt {
            job: statement.job.to_string(),
            height: statement.height.0,
            status,
            reason,
            has_responses: statement.output_root().is_some(),
            earlier: self.is_earlier,
            fuel: statement.run.map_or(0, |run| run.fuel.0),
            cost: if self.is_earlier { 0 } else { statement.cost_max.saturating_add(self.fee).0 },
            earlier_cost: self.earlier_cost.0,
            model_fee: self.model_price.fee.0,
            model_deposit: self.model_price.deposit.0,
            client_name: statement.client_name.as_ref().map(ToString::to_string),
            listing: statement.listing.as_ref().map(|listed| listed.name.to_string()),
            validators: statement.attesters.iter().map(attester).collect(),
            is_contested: statement.is_contested,
            checkpoint: proof.checkpoint().to_string(),
            is_request_missing: proof.response().is_some() && proof.request().is_none(),
            proof: proof.job_part(),
        }
    }
}
