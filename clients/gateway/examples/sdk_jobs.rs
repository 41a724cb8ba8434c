//! The peer of the gateway in `benches/cost.py`: for each line of input, runs the job of a proof again
//! through the SDK.
//!
//! `sdk_jobs PROOF.json FUEL`, in the folder of a testnet.

use std::error::Error;

use palisade_protocol::units::Fuel;
use palisade_sdk::{Client, JobOrder, ModelHandle, Request, Wallet, read_proof};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [proof, fuel] = &arguments[..] else {
        return Err("usage: sdk_jobs PROOF.json FUEL".into());
    };
    let client = Client::testnet("default")?;
    let wallet = Wallet::dev("client-1")?;
    let proof = read_proof(proof.as_ref())?;
    let model = ModelHandle::registered(client.transport(), &proof.statement().model_root)?;
    let request = proof.request().ok_or("the proof must have its request")?;
    let requests = [Request::from_bytes(request.bytes)?];
    let order = JobOrder::new(&model, &requests).with_fuel_limit(Fuel(fuel.parse()?));
    for _ in std::io::stdin().lines() {
        println!("{}", client.run(&wallet, &order)?.answer()?.job());
    }
    Ok(())
}
