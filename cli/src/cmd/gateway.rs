//! `palisade gateway`: chooses the nodes, the chain and the wallet as other commands do, and starts the
//! gateway with them.

mod token;

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_gateway::{REGISTER_PATH, Started};
use palisade_home::ChainGenesis;
use palisade_keystore::file;
use palisade_records::Database;
use palisade_sdk::Timeouts;
use palisade_sdk::testnet::{GATEWAY_TOKEN_FILE, gateway_url};
use serde::Serialize;
use tempfile::TempDir;

use self::token::TokenCommand;
use crate::answers::answer::answer_lines;
use crate::client::checkpoint::CheckpointArg;
use crate::client::discovery::genesis_file;
use crate::client::node_client::NodeClient;
use crate::client::records::KeepArg;
use crate::context::Context;
use crate::lifetime::{on_end_of_stdin, on_removal};
use crate::local::LocalEngine;
use crate::output::{Output, from_error};
use crate::shared_options::{CHAIN, DeclareOptions as _};

const RETENTION_RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args, Debug)]
pub(crate) struct GatewayArgs {
    #[command(subcommand)]
    command: Option<GatewayCommand>,
    #[command(flatten)]
    options: palisade_gateway::GatewayOptions,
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
    #[command(flatten)]
    keep: KeepArg,
    /// Serve only the program that starts this gateway, until stdin ends: on a free port, with a new token,
    /// without spending limits, and with any file as a model. The Python package uses this.
    #[arg(long, hide = true, conflicts_with_all = ["listen", "token_file", "model", "request_limit", "daily_limit"])]
    private: bool,
}

#[derive(clap::Subcommand, Debug)]
enum GatewayCommand {
    /// Print the owner's bearer token, or manage named tokens.
    #[command(uses = &[CHAIN])]
    Token {
        #[command(subcommand)]
        command: Option<TokenCommand>,
    },
}

#[derive(Serialize)]
struct StartedDocument<'a> {
    schema: &'static str,
    url: &'a str,
    register_url: String,
    metrics_address: Option<SocketAddr>,
    token_file: &'a Path,
    database: String,
    account: String,
    daily_limit: String,
    models: &'a [String],
}

pub(crate) fn run(context: &Context, args: &GatewayArgs) -> Result<Exit> {
    match &args.command {
        None => serve(&context.with_checkpoint(&args.checkpoint)?, args)?,
        Some(GatewayCommand::Token { command: None }) => {
            token::print_owners(context.output, &options(context, args).token()?);
        }
        Some(GatewayCommand::Token { command: Some(command) }) => {
            let url = testnet_gateway_url(context, args);
            token::run(context.output, &database(context, args)?, command, url.as_deref())?;
        }
    }
    Ok(Exit::Ok)
}

fn database(context: &Context, args: &GatewayArgs) -> Result<Database> {
    match &args.genesis {
        Some(genesis) => context.database_of(genesis),
        None => context.database(),
    }
}

/// The folder of the testnet, running or stopped, or of the home that this command would use.
fn chain_dir(context: &Context, args: &GatewayArgs) -> Option<PathBuf> {
    let genesis = genesis_file(&context.global, &context.home).ok();
    std::path::absolute(genesis.filter(|_| args.genesis.is_none())?.parent()?).ok()
}

fn testnet_gateway_url(context: &Context, args: &GatewayArgs) -> Option<String> {
    gateway_url(&chain_dir(context, args)?)
}

/// A second gateway of a testnet shares the token of the first, so that `gateway token` suits both.
fn options(context: &Context, args: &GatewayArgs) -> palisade_gateway::GatewayOptions {
    let mut options = args.options.clone();
    let token_file = chain_dir(context, args).map(|dir| dir.join(GATEWAY_TOKEN_FILE));
    if let Some(token_file) = token_file.filter(|file| file.exists()) {
        options.default_to_token(token_file);
    }
    options
}

fn serve(context: &Context, args: &GatewayArgs) -> Result<()> {
    // Ignore SIGHUP until the server listens for it. Its default action would end the process.
    signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::default())?;
    let private_dir = args.private.then(temporary_token_dir).transpose()?;
    let token_dir = private_dir.as_ref().map(|dir| dir.path().to_owned());
    if let Some(dir) = token_dir.clone() {
        on_end_of_stdin(move || exit(Some(&dir), Exit::Ok));
    }
    let timeouts =
        Timeouts { retry: Duration::from_secs(args.node_timeout), ..Timeouts::default() };
    let node = NodeClient::with_timeouts(&context.global, &context.home, timeouts)?
        .with_checkpoint(context.checkpoint.clone());
    let (client, chain) = match &args.genesis {
        None => node.chain().map(|chain| (node.client(&chain), chain))?,
        Some(path) => {
            ChainGenesis::read(path).map(|chain| (node.client_of_other_chain(&chain), chain))?
        }
    };
    let mut options =
        token_dir.as_ref().map_or_else(|| options(context, args), |dir| args.options.private(dir));
    #[cfg(node)]
    if matches!(context.global.log_format, Some(palisade_node::config::LogFormat::Json)) {
        options.log_format = palisade_gateway::LogFormat::Json;
    }
    #[cfg(node)]
    let socket = crate::operator::sockets::inherited_sockets().api.filter(|_| !args.private);
    #[cfg(not(node))]
    let socket = None;
    match socket {
        // The supervisor that has passed the socket also stops the gateway.
        Some(socket) => options.listen_on(socket)?,
        None => exit_with_testnet(context, args, token_dir)?,
    }
    let wallet = match &args.wallet {
        None => node.wallet(&chain)?,
        Some(path) => node.open(&file::load(path)?, chain.genesis.is_local())?,
    };
    let database = database(context, args)?;
    set_retention(args, &database)?;
    let announce = |started: &Started| print_start(context.output, started, &database);
    let engine = Box::new(LocalEngine::new(context.output));
    let served = palisade_gateway::serve(
        &options,
        client,
        wallet,
        database.clone(),
        &announce,
        engine,
        answer_lines,
    );
    Ok(served.map_err(|problem| match testnet_gateway_url(context, args) {
        Some(url) if problem.code == ErrorCode::PortTaken => {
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

/// Applies `--keep`. A shared gateway also starts while its database is down, and then tries again later.
fn set_retention(args: &GatewayArgs, database: &Database) -> Result<()> {
    let Err(error) = args.keep.apply(database) else { return Ok(()) };
    let code = from_error(&error).code;
    if args.private || !matches!(code, ErrorCode::RecordsUnavailable | ErrorCode::RecordsFull) {
        return Err(error);
    }
    let keep = args.keep.clone();
    let database = database.clone();
    std::thread::Builder::new().name("retention".to_owned()).spawn(move || {
        while keep.apply(&database).is_err() {
            std::thread::sleep(RETENTION_RETRY_INTERVAL);
        }
    })?;
    Ok(())
}

fn temporary_token_dir() -> Result<TempDir, Problem> {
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
    token_dir: Option<PathBuf>,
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
        on_removal(genesis, move || exit(token_dir.as_deref(), output.problem(&problem)))?;
    }
    Ok(())
}

/// Ends the process without waiting for open requests. Jobs that were sent go on.
fn exit(token_dir: Option<&Path>, code: Exit) {
    if let Some(dir) = token_dir {
        drop(std::fs::remove_dir_all(dir));
    }
    std::process::exit(code.code().into());
}

fn print_start(output: Output, started: &Started, database: &Database) {
    let Started { url, metrics_address, token_file, account, daily_limit, models } = started;
    let document = StartedDocument {
        schema: "palisade.gateway/1",
        url,
        register_url: format!("{url}{REGISTER_PATH}"),
        metrics_address: *metrics_address,
        token_file,
        database: database.location().to_string(),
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
            "pays    from {account}, up to {} a day\nrecords in {}, and in a browser at {url}{REGISTER_PATH}\nmodels  {models}\n\
             next:   export OPENAI_BASE_URL={url}/v1 OPENAI_API_KEY=$(cat {})",
            format_pal(daily_limit.0),
            database.location(),
            token_file.display()
        )
    });
}
