//! Goal: whoever writes a client from `docs/reference/transactions.md` gets the bytes that nodes expect.
//!
//! Method: compute the page's vectors again, and look up its tags and numbers in the protocol.

use std::collections::BTreeSet;

use palisade_model_files::npy::Array;
use palisade_protocol::codec::encode;
use palisade_protocol::deposit::{NameHash, file_proof};
use palisade_protocol::digest::{Address, ChainId, Tag};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::job::{JobParams, JobSecret, JobSpec, input_proof};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::signed::Signed;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::tensor::Dtype;
use palisade_protocol::tx::{CancelJob, RegisterModel, SubmitJob, Transfer, Tx, TxBody, TxKind};
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};
use palisade_sdk::{JobInput, ModelHandle};

const PAGE: &str = include_str!("../../../../docs/reference/transactions.md");
const ECHO: &[u8] = include_bytes!("../../../../examples/demo/echo.onnx");

/// The text from the first `start` to the following `end`, without either.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).unwrap().1.split_once(end).unwrap().0
}

fn computed_vectors() -> Vec<(&'static str, String)> {
    let key = SecretKey::from_bytes(&[1; 32]).unwrap();
    let chain = ChainId::of_genesis(b"palisade-local");
    let client = key.public().address();
    let model = ModelHandle::from_file(ECHO.to_vec(), "echo", "NOASSERTION").unwrap();
    let elements = [1f32, 2.0].map(f32::to_le_bytes).concat();
    let array = Array { dtype: Dtype::F32, dims: vec![2], elements };
    let request = model.tensors(vec![(None, array)]).unwrap().into();
    let limits = JobLimits { fuel: Fuel(1_000_000), output_bytes: 16 << 20, memory_bytes: 2 << 30 };
    let input = JobInput::new(&JobSecret([7; 32]), &[request], limits).unwrap();
    let spec = JobSpec {
        model: model.manifest.reference(),
        engine: ENGINE_ONNX,
        input: input.manifest.reference(),
        input_proof: input_proof(&client, &input.bundle),
        params: JobParams::default(),
        fuel_limit: Fuel(1_000_000),
        max_price: Amount(60_000),
        priority_fee: Amount(500),
        expiry: Height(600),
        listing: None,
    };
    let job = spec.job_id(&chain, &client, 7);
    let grant = OutputGrant::sign(&chain, job, TimeMs(1_790_000_000_000), &key);

    let tx = |nonce, body| Tx::of_account(key.public(), nonce, Height(300), body);
    let id = |tx: Tx| Signed::sign(tx, &key, &chain).tx_id(&chain).to_string();
    let submission = tx(7, TxBody::SubmitJob(SubmitJob { spec: spec.clone() }));
    let transfer = tx(7, TxBody::Transfer(Transfer { to: Address([5; 20]), amount: Amount(3) }));
    let registration = RegisterModel {
        model: model.manifest.reference(),
        file_proof: file_proof(&NameHash::of(&"bank.example".parse().unwrap()), ECHO),
        max_price: Amount(2_000_000),
    };
    vec![
        ("chain id", chain.to_string()),
        ("public key", hex::encode(encode(&key.public()))),
        ("address", client.to_string()),
        ("model manifest", hex::encode(encode(&model.manifest))),
        ("model root", model.root().to_string()),
        ("bundle", hex::encode(&input.bundle)),
        ("input manifest", hex::encode(encode(&input.manifest))),
        ("input root", input.root().to_string()),
        ("spec", hex::encode(spec.bytes())),
        ("job id", job.to_string()),
        ("fee", submission.fee.0.to_string()),
        ("submit_job id", id(submission.clone())),
        ("submit_job", hex::encode(Signed::sign(submission, &key, &chain).to_bytes())),
        ("output grant", hex::encode(encode(&grant))),
        ("transfer id", id(Tx { fee: Amount(9), valid_until: Height(11), ..transfer })),
        ("cancel_job id", id(tx(8, TxBody::CancelJob(CancelJob { job })))),
        ("register_model id", id(tx(6, TxBody::RegisterModel(registration)))),
    ]
}

#[test]
fn the_vectors_are_those_that_the_sdk_computes() {
    let (_, section) = PAGE.split_once("## Vectors").unwrap();
    let printed: Vec<_> = between(section, "```\n", "```")
        .lines()
        .map(|line| line.rsplit_once(' ').unwrap())
        .map(|(name, value)| (name.trim_end(), value.to_owned()))
        .collect();
    assert_eq!(printed, computed_vectors());
}

#[test]
fn each_purpose_of_a_hash_has_a_tag() {
    let rows = between(PAGE, "| purpose |", "\n\n").lines().skip(2);
    let in_formulas = PAGE.split("TH(\"").skip(1).map(|rest| rest.split_once('"').unwrap().0);
    let purposes: BTreeSet<_> = rows.map(|row| between(row, "`", "`")).chain(in_formulas).collect();
    assert!(purposes.len() > 12);
    for purpose in purposes {
        let text = format!("palisade/{purpose}/v1");
        assert!(Tag::ALL.iter().any(|tag| tag.as_str() == text), "{purpose}");
    }
}

#[test]
fn transactions_have_the_numbers_of_the_protocol() {
    for kind in [TxKind::Transfer, TxKind::SubmitJob, TxKind::RegisterModel, TxKind::CancelJob] {
        let section = format!("### {}\nNumber {}:", kind.name(), kind.code());
        assert!(PAGE.contains(&section), "{section}");
    }
}
