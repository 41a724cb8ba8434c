//! `palisade gateway`: chooses the nodes, the chain and the wallet as other commands do, and starts the
//! gateway with them.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_gateway::Started;
use palisade_home::Chain;
use palisade_keystore::file;
use palisade_sdk::Timeouts;
use palisade_sdk::testnet::{GATEWAY_TOKEN_FILE, gateway_url};
use serde::Serialize;
use tempfile::TempDir;

use super::Context;
use crate::client::checkpoint::CheckpointArg;
use crate::client::discovery::genesis_file;
use crate::client::node_client::NodeClient;
use crate::lifetime::{on_end_of_stdin, on_removal};
use crate::local::LocalEngine;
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
    /// Serve only the program that starts this gateway, until stdin ends: on a free port, with a new token,
    /// without spending limits, and with any file as a model. The Python package uses this.
    #[arg(long, hide = true, conflicts_with_all = ["listen", "token_file", "state_dir", "model", "request_limit", "daily_limit"])]
    private: bool,
}

#[derive(clap::Subcommand, Debug)]
enum GatewayCommand {
    /// Print a bearer token, and create the owner's if there is none.
    Token {
        /// What the token allows.
        #[arg(long, value_enum, default_value_t = palisade_gateway::Role::Owner)]
        role: palisade_gateway::Role,
    },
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
    metrics_address: Option<SocketAddr>,
    token_file: &'a Path,
    account: String,
    daily_limit: String,
    models: &'a [String],
}

pub(crate) fn run(context: &Context, args: &GatewayArgs) -> Result<Exit> {
    match args.command {
        None => serve(&context.with_checkpoint(&args.checkpoint)?, args)?,
        Some(GatewayCommand::Token { role }) => {
            let token = role.token(&options(context, args).token()?);
            let document = TokenDocument { schema: "palisade.gateway-token/1", token: &token };
            context.output.document(&document, || token.clone());
        }
    }
    Ok(Exit::Ok)
}

/// The URL and the token file of the gateway of the testnet that this command would use.
fn gateway_of_testnet(context: &Context, args: &GatewayArgs) -> Option<(String, PathBuf)> {
    let genesis = genesis_file(&context.global, &context.home).ok();
    let dir = genesis.as_deref().filter(|_| args.genesis.is_none())?.parent()?;
    Some((gateway_url(dir)?, std::path::absolute(dir.join(GATEWAY_TOKEN_FILE)).ok()?))
}

/// A second gateway of a testnet shares the token of the first, so that `gateway token` suits both.
fn options(context: &Context, args: &GatewayArgs) -> palisade_gateway::Options {
    let mut options = args.options.clone();
    if let Some((_, token_file)) = gateway_of_testnet(context, args) {
        options.default_to_token(token_file);
    }
    options
}

fn serve(context: &Context, args: &GatewayArgs) -> Result<()> {
    let private_state = args.private.then(temporary_state).transpose()?;
    let state_dir = private_state.as_ref().map(|dir| dir.path().to_owned());
    if let Some(dir) = state_dir.clone() {
        on_end_of_stdin(move || exit(Some(&dir), Exit::Ok));
    }
    let timeouts =
        Timeouts { retry: Duration::from_secs(args.node_timeout), ..Timeouts::default() };
    let node = NodeClient::with_timeouts(&context.global, &context.home, timeouts)?
        .with_checkpoint(context.checkpoint.clone());
    let (client, chain) = match &args.genesis {
        None => node.chain().map(|chain| (node.client(&chain), chain))?,
        Some(path) => Chain::read(path).map(|chain| (node.client_of_other_chain(&chain), chain))?,
    };
    let mut options =
        state_dir.as_ref().map_or_else(|| options(context, args), |dir| args.options.private(dir));
    #[cfg(node)]
    let socket = super::node::inherited_sockets().api.filter(|_| !args.private);
    #[cfg(not(node))]
    let socket = None;
    match socket {
        // The supervisor that has passed the socket also stops the gateway.
        Some(socket) => options.listen_on(socket)?,
        None => exit_with_testnet(context, args, state_dir)?,
    }
    let wallet = match &args.wallet {
        None => node.wallet(&chain)?,
        Some(path) => node.open(&file::load(path)?, chain.genesis.is_local())?,
    };
    let announce = |started: &Started| print_start(context.output, started);
    let engine = Box::new(LocalEngine::new(context.output));
    let served = palisade_gateway::serve(&options, client, wallet, &announce, engine);
    Ok(served.map_err(|problem| match gateway_of_testnet(context, args) {
        Some((url, _)) if problem.code == ErrorCode::PortTaken => {
            let hint = format!(
                "The testnet already has a gateway at {url}, and `palisade testnet env` prints its \
                 settings. Do you need a second one? {}",
                problem.hint
            );
            problem.hint(hint)
        }
        _ => problem,
    })?)
}

fn temporary_state() -> Result<TempDir, Problem> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("palisade-gateway-").permissions(Permissions::from_mode(0o700));
    builder.tempdir().map_err(|error| {
        Problem::new(ErrorCode::StorageFailed, error).hint("Set TMPDIR to a writable folder.")
    })
}

/// A new testnet in the same folder has the same chain id, but other blocks. A gateway that still trusted
/// the old ones would take its nodes for liars.
fn exit_with_testnet(
    context: &Context,
    args: &GatewayArgs,
    private_state: Option<PathBuf>,
) -> Result<()> {
    let genesis =
        args.genesis.clone().map_or_else(|| genesis_file(&context.global, &context.home), Ok)?;
    let is_of_testnet = genesis.with_file_name("plan.json").exists();
    if is_of_testnet {
        let output = context.output;
        let problem = Problem::new(
            ErrorCode::TestnetUnavailable,
            "the testnet was deleted or replaced, with all its jobs",
        )
        .hint("Start the gateway again, or in Python create a new Client.");
        on_removal(genesis, move || exit(private_state.as_deref(), output.problem(&problem)))?;
    }
    Ok(())
}

/// Ends the process without waiting for open requests. Jobs that were sent go on.
fn exit(private_state: Option<&Path>, code: Exit) {
    if let Some(dir) = private_state {
        // Requests may still be creating files under the old name.
        let ended = dir.with_extension("ended");
        drop(std::fs::rename(dir, &ended).and_then(|()| std::fs::remove_dir_all(&ended)));
    }
    std::process::exit(code.code().into());
}

fn print_start(output: Output, started: &Started) {
    let Started { url, metrics_address, token_file, account, daily_limit, models } = started;
    let document = StartedDocument {
        schema: "palisade.gateway/1",
        url,
        metrics_address: *metrics_address,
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
