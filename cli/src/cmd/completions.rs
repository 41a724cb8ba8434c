//! `palisade completions`: prints a shell completion script.

use anyhow::Result;
use clap::Command;
use clap_complete::Shell;
use palisade_api::Exit;
use serde::Serialize;

use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for.
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Serialize)]
struct Completions<'a> {
    schema: &'static str,
    shell: String,
    script: &'a str,
}

pub(crate) fn run(context: &Context, args: &CompletionsArgs, mut command: Command) -> Result<Exit> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "palisade", &mut script);
    let script = String::from_utf8(script)?;
    let document = Completions {
        schema: "palisade.completions/1",
        shell: args.shell.to_string(),
        script: &script,
    };
    context.output.document(&document, || script.clone());
    Ok(Exit::Ok)
}
