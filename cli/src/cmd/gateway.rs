//! `palisade gateway`: chooses the nodes, the chain and the wallet as other commands do, and starts the
//! gateway with them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use palisade_api::Exit;
use palisade_api::amount::format_pal;
use palisade_gateway::Started;
use palisade_home::Chain;
use palisade_keystore::file;
use palisade_sdk::Timeouts;
use serde::Serialize;

use super::Context;
use crate::client::checkpoint::CheckpointArg;
use crate::client::node_client::NodeClient;
use crate::output::Output;

#[derive(clap::Args, Debug)]
pub(crate) struct GatewayArgs {
    #[command(subcommand)]
    command: Option<GatewayCommand>,
    #[command(flatten)]
    options: palisade_gateway::Options,
    /// How long to wait for nodes that are down or withhold a result, before answering 503.
    #[arg(
        long,
        default_value_t = Timeouts::default().retry.as_secs(),
        value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(1..=86_400)
    )]
    node_timeout: u64,
    /// Genesis file of the chain, instead of the home's or the testnet's.
    #[arg(long, value_name = "FILE")]
    genesis: Option<PathBuf>,
    /// Key file of the wallet that pays, instead of a key of the home or a development account.
    #[arg(long, value_name = "FILE")]
    wallet: Option<PathBuf>,
    #[command(flatten)]
    checkpoint: CheckpointArg,
}

#[derive(clap::Subcommand, Debug)]
enum GatewayCommand {
    /// Print the bearer token, and create it if there is none.
    Token,
}

#[derive(Serialize)]
struct TokenDocument<'a> {
    schema: &'static str,
    token: &'a str,
}

#[derive(Serialize)]
struct StartedDocument<'a> {
    schema: &'static str,
    url: &'a str,
    token_file: &'a Path,
    account: String,
    daily_limit: String,
    models: &'a [String],
}

pub(crate) fn run(context: &Context, args: &GatewayArgs) -> Result<Exit> {
    match args.command {
        None => serve(&context.with_checkpoint(&args.checkpoint)?, args)?,
        Some(GatewayCommand::Token) => {
            let token = args.options.token()?;
            let document = TokenDocument { schema: "palisade.gateway-token/1", token: &token };
            context.output.document(&document, || token.clone());
        }
    }
    Ok(Exit::Ok)
}

fn serve(context: &Context, args: &GatewayArgs) -> Result<()> {
    let timeouts =
        Timeouts { retry: Duration::from_secs(args.node_timeout), ..Timeouts::default() };
    let node = NodeClient::with_timeouts(&context.global, &context.home, timeouts)?
        .with_checkpoint(context.checkpoint.clone());
    let (client, chain) = match &args.genesis {
        None => node.chain().map(|chain| (node.client(&chain), chain))?,
        Some(path) => Chain::read(path).map(|chain| (node.client_of_other_chain(&chain), chain))?,
    };
    let wallet = match &args.wallet {
        None => node.wallet(&chain)?,
        Some(path) => node.open(&file::load(path)?, chain.genesis.is_local())?,
    };
    let announce = |started: &Started| print_start(context.output, started);
    Ok(palisade_gateway::serve(&args.options, client, wallet, &announce)?)
}

fn print_start(output: Output, started: &Started) {
    let Started { url, token_file, account, daily_limit, models } = started;
    let document = StartedDocument {
        schema: "palisade.gateway/1",
        url,
        token_file,
        account: account.to_string(),
        daily_limit: daily_limit.to_string(),
        models,
    };
    output.document(&document, || {
        let models = match &models[..] {
            [] => "none yet; palisade model import SOURCE".to_owned(),
            names => names.join(", "),
        };
        format!(
            "pays    from {account}, up to {} a day\nmodels  {models}\n\
             next:   export OPENAI_BASE_URL={url}/v1 OPENAI_API_KEY=$(cat {})",
            format_pal(daily_limit.0),
            token_file.display()
        )
    });
}
