//! Pays for a job on a local testnet and prints its verified result. Run it in the root of the
//! repository, after `palisade testnet up --detach`.

use palisade_sdk::api::amount::format_pal;
use palisade_sdk::{Client, Input, JobOrder, Model, Wallet};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::testnet("default")?;
    let wallet = Wallet::dev("client-0")?;
    let model = Model::read("examples/digits/digits.onnx")?;
    let input = Input::read(&model, "examples/digits/samples/digit-07.npy")?;

    // This returns only if the chain has recorded the outputs for this model and this input.
    let result = client.run(&wallet, &JobOrder::new(&model, &input))?;

    let label = result.outputs().iter().find(|output| output.name == "label").ok_or("no label")?;
    let digit = i64::from_le_bytes(label.elements[..].try_into()?);
    println!(
        "verified: digit {digit}, for {}, job {}",
        format_pal(result.total_cost().0),
        result.job()
    );
    Ok(())
}
