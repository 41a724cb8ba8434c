//! The orders and results with which both sides of the pool are tested.

use palisade_executor::{RunOrder, RunTimes, SeatResult};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::{Address, Digest, JobId, sha256};
use palisade_protocol::job::{JobParams, JobSpec, Outcome};
use palisade_protocol::job_files::{ResponseRecord, encode_output, root_of_output};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Lane;
use palisade_protocol::units::{Amount, Fuel, Height};

pub(crate) fn job(number: u8) -> JobId {
    JobId(Digest([number; 32]))
}

pub(crate) fn order(number: u8) -> RunOrder {
    let spec = JobSpec {
        model: ManifestRef::new(1, sha256(b"model")),
        engine: 1,
        input: ManifestRef::new(100, sha256(&[number])),
        input_proof: Digest::ZERO,
        params: JobParams { out_bytes: 16 << 20, ..JobParams::default() },
        fuel_limit: Fuel(100_000),
        max_price: Amount(1),
        priority_fee: Amount::ZERO,
        expiry: Height(99),
        listing: None,
    };
    RunOrder {
        job: job(number),
        client: Address([1; 20]),
        spec,
        protocol: 1,
        lane: Lane::Short,
        work: Fuel(100),
        priority: 0,
        model_memory: 0,
        deadline: Height(number.into()),
    }
}

/// A valid result with a response of this many bytes.
pub(crate) fn result(bytes: usize) -> SeatResult {
    let response =
        ResponseRecord { request_hash: Digest::ZERO, salt: Digest::ZERO, bytes: &vec![1; bytes] };
    let output = encode_output(&[response]).unwrap();
    let trace = Trace(Digest::ZERO);
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: root_of_output(&output).unwrap(),
        output_bytes: output.len().try_into().unwrap(),
        fuel: Fuel(100_000),
        trace_hash: trace.hash(),
    };
    SeatResult { answer, trace, output, times: RunTimes::default() }
}
