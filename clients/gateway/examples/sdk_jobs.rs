//! The peer of the gateway in `benches/cost.py`: runs a job through the SDK for each line of input.
//!
//! `sdk_jobs MODEL.onnx INPUT.npy FUEL`, in the folder of a testnet.

use std::error::Error;

use palisade_protocol::units::Fuel;
use palisade_sdk::{Client, Input, JobOrder, Model, Wallet};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [model, input, fuel] = &arguments[..] else {
        return Err("usage: sdk_jobs MODEL.onnx INPUT.npy FUEL".into());
    };
    let (client, wallet) = (Client::testnet("default")?, Wallet::dev("client-1")?);
    let model = Model::read(model)?;
    let input = Input::read(&model, input)?;
    for _ in std::io::stdin().lines() {
        let result = client
            .run(&wallet, &JobOrder::new(&model, &input).with_fuel_limit(Fuel(fuel.parse()?)))?;
        println!("{}", result.job());
    }
    Ok(())
}
