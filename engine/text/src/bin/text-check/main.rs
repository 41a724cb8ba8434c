//! Checks that need a process of their own. It is a binary because an example would also build the
//! dev-dependencies, which takes long for a second architecture.
#![forbid(unsafe_code)]

mod measure;
mod unicode;

use std::error::Error;

use palisade_text::fuzz::FuzzCase;

const USAGE: &str = "usage: text-check fuzz FIRST LAST | unicode | measure TOKENIZER [TEMPLATE]";

fn main() -> Result<(), Box<dyn Error>> {
    // The library would turn a panic into an error, and hide it from us.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(101);
    }));
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["fuzz", first, last] => {
            for seed in first.parse()?..=last.parse()? {
                let outcome = FuzzCase::hostile(seed).run();
                println!("{seed} {} {}", outcome.digest, outcome.codes.join(" "));
            }
            println!("{}", palisade_text::conformance_lines().join("\n"));
        }
        ["unicode"] => println!("{}", unicode::digest()),
        ["measure", tokenizer] => measure::run(tokenizer, None)?,
        ["measure", tokenizer, template] => measure::run(tokenizer, Some(template))?,
        _ => return Err(USAGE.into()),
    }
    Ok(())
}
