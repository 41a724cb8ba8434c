//! Pays for a job on a local testnet and prints its verified result. Run it in the root of the
//! repository, after `palisade testnet up --detach`.

use palisade_sdk::api::amount::format_pal;
use palisade_sdk::{Client, JobOrder, ModelHandle, Wallet};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::testnet("default")?;
    let wallet = Wallet::dev("client-0")?;
    let model = ModelHandle::read("examples/digits/digits.onnx")?;
    let request = model.read_request("examples/digits/samples/digit-07.npy")?;

    // This returns only if the chain has recorded the response of this model to this request.
    let result = client.run(&wallet, &JobOrder::new(&model, &[request]))?;

    let answer = result.answer()?;
    let outputs = answer.response().tensors();
    let label = outputs.iter().find(|output| output.name == "label").ok_or("no label")?;
    let digit = i64::from_le_bytes(label.elements[..].try_into()?);
    println!(
        "verified: digit {digit}, for {}, job {}",
        format_pal(result.total_cost().0),
        answer.job()
    );
    Ok(())
}
