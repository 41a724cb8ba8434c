//! Lets a listed model decide a loan, and prints the verified decision with its reasons. Run it after
//! `palisade testnet up --detach --example`.

use palisade_sdk::requests::RequestBody;
use palisade_sdk::{Client, JobOrder, ModelHandle, Response, Wallet};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::testnet("default")?;
    let wallet = Wallet::dev("client-0")?;
    let model = ModelHandle::listed(client.transport(), &"audit.example/credit".parse()?)?;
    let row = serde_json::from_str(
        r#"{"amount": 3000, "months": 24, "checking": "low", "savings": "under 100"}"#,
    )?;
    let requests = [RequestBody::Table { row }.into()];

    let result = client.run(&wallet, &JobOrder::new(&model, &requests))?;

    let answer = result.answer()?;
    let Response::Table { decision: Some(decision), reasons, .. } = answer.response() else {
        return Err("the model has made no decision".into());
    };
    println!("{}, with a score of {}", decision.band, decision.score);
    for reason in reasons.iter().flatten() {
        println!("{}, compared with {}", reason.column, reason.baseline);
    }
    Ok(())
}
