//! `palisade audit`: checks that exports show every decision that a member has asked for in a period.
//!
//! The rules are in [`palisade_sdk::proof::audit`]. This command gets the period's statements from a
//! node, reads the [`exports`], runs a [`sample`] again, and presents the [`conclusion`] on the
//! [`terminal`], as [`html`] and as [`files`] with one row for each request.
//!
//! The audited party controls the exports. So scope and trust come only from the options, and its text
//! is always set apart from ours.

mod conclusion;
mod exports;
mod files;
mod html;
mod job_findings;
mod models;
mod problems;
mod sample;
mod terminal;
mod terms;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::names::MemberName;
use palisade_records::Filter;
use palisade_sdk::CheckpointSource;
use palisade_sdk::proof::audit::{AuditScope, AuditTally, JobSelection, Period};
use palisade_terminal::while_busy;

use self::conclusion::AuditConclusion;
use self::exports::Exports;
use self::files::ReportFiles;
use self::models::{AuditModels, NamedModel};
use crate::client::discovery::genesis_file;
use crate::client::node_client::{NodeClient, tls};
use crate::context::Context;
use crate::lifetime::on_end_of_stdin;
use crate::output::from_error;
use crate::page::TextPage;

#[derive(clap::Args, Debug)]
#[command(
    group(ArgGroup::new("sender").required(true).multiple(true)),
    after_help = "Exit code: 0 if there is no finding, 11 if erased records are the only gaps, 8 for any \
                  other finding, and 10 if the audit is undecided."
)]
pub(crate) struct AuditArgs {
    /// Files from the gateway's register or from `palisade decisions export`. They may overlap.
    #[arg(required = true, value_name = "EXPORT")]
    exports: Vec<PathBuf>,
    /// Member whose decisions are audited, with all wallets that it had at the time.
    #[arg(long, group = "sender", value_name = "NAME")]
    member: Option<MemberName>,
    /// Account whose decisions are audited, on a chain without members. Can be repeated.
    #[arg(long, group = "sender", value_name = "ADDRESS")]
    account: Vec<Address>,
    /// Approved model: a listing such as audit.example/credit, a name that you have imported, your own .onnx
    /// file or ./FOLDER, or a root. Can be repeated. A job with any other model is a finding. With
    /// MODEL@FIRST..LAST it is approved only from and until these days in UTC. Both are included, and either
    /// may be left out, as in credit@..2027-03-15.
    #[arg(long, required = true, value_name = "LISTING|NAME|FILE|ROOT")]
    model: Vec<String>,
    /// Model whose jobs are only counted, such as one for embeddings. Can be repeated.
    #[arg(long, value_name = "LISTING|NAME|FILE|ROOT")]
    ignore_model: Vec<String>,
    /// Question that an approved model answers, under a name of your choice. Can be repeated. Models with the
    /// same question must agree on each case, and those with different ones are not compared. Until both
    /// have one, a difference between two models leaves the audit undecided.
    #[arg(long, value_name = "NAME=MODEL")]
    question: Vec<String>,
    /// Warning about the sender's settings that is no finding for an approved model: sampled, token_ids,
    /// shortened_input, shortened_answer, dictated_answer or patterned_answer. Can be repeated.
    #[arg(long, value_name = "MODEL=WARNING,...")]
    accept: Vec<String>,
    /// First day of the period, in UTC.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: String,
    /// Last day of the period, which must be over. Without it, the period runs up to the checkpoint.
    #[arg(long, value_name = "YYYY-MM-DD")]
    to: Option<String>,
    /// Checkpoint from a source that you trust, never from the audited party, or the address of its site or
    /// node (HTTPS, or loopback). By default it is the newest that the validators of your home's chain have signed.
    #[arg(long, value_name = "SIZE:ROOT|URL")]
    checkpoint: Option<String>,
    /// New file for the report. A table of all requests is written beside it, as FILE.csv.
    #[arg(long, value_name = "FILE.html")]
    report: Option<PathBuf>,
    /// New file for the same table as JSON Lines, in which no text is altered for spreadsheets.
    #[arg(long, value_name = "FILE.jsonl")]
    rows: Option<PathBuf>,
    /// Number of random requests to run again, for each --model that is your own import, file or folder.
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    sample: u32,
    /// Stop when stdin ends. The Python package uses this.
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
}

/// Where the trusted checkpoint came from.
enum CheckpointOrigin {
    Line,
    Server(String),
    Home,
    /// Anybody who can put a folder there may have made it, so it counts as a test chain whatever it says.
    Testnet,
}

pub(crate) fn run(context: &Context, args: &AuditArgs) -> Result<Exit> {
    if args.exit_with_stdin {
        on_end_of_stdin(|| std::process::exit(Exit::Unavailable.code().into()));
    }
    // Every mistake in the arguments is found before the long work starts.
    let period = args.period()?;
    let source = args.checkpoint.as_deref().map(str::parse::<CheckpointSource>).transpose()?;
    let models = AuditModels::find(context, args)?;
    let exports = Exports::open(&args.exports)?;
    let files = ReportFiles::reserve(args.report.as_deref(), args.rows.as_deref())?;
    if source.is_none() && !context.home.genesis_file().exists() {
        genesis_file(&context.global, &context.home).map_err(|_| problems::checkpoint_needed())?;
    }

    let nodes = nodes(context, source.as_ref())?;
    let (checkpoint, trust) = trusted_checkpoint(context, &nodes, source)
        .map_err(|error| problems::of_checkpoint(from_error(&error)))?;
    let mut selection = JobSelection::new(AuditScope {
        member: args.member.clone(),
        accounts: args.account.iter().copied().collect(),
        approved: models.approved.iter().map(NamedModel::in_scope).collect(),
        terms: models.terms.clone(),
        ignored: models.ignored.iter().map(NamedModel::in_scope).collect(),
        // A node's word is no proof. The period's own statements bind the listings to their roots.
        listings: BTreeMap::new(),
    });
    let proven = nodes
        .transport
        .fetch_period(period, checkpoint, |statement| selection.add(statement))
        .map_err(|problem| problems::of_period(problem, period, palisade_clock::wall()))?;

    let tally = exports.read_into(AuditTally::new(selection, proven))?;
    let audit = while_busy("comparing the cases", || tally.finish(|place| exports.line_at(place)));
    let sample = sample::run(context, &audit, &exports, &models.approved, args.sample)?;

    let names = models.own_names();
    let conclusion = AuditConclusion { args, findings: audit.findings(), sample, trust, names };
    let written = files.write(&audit, &conclusion)?;
    context.output.styled_document(&conclusion.document(&written)?, || {
        terminal::describe(TextPage::for_terminal(), &conclusion, &written)
    });
    // The text has given the reason and the next step.
    Ok(conclusion.problem().map_or(Exit::Ok, |problem| context.output.problem_code(&problem)))
}

impl AuditArgs {
    /// The same days as an export with these dates has.
    fn period(&self) -> Result<Period, Problem> {
        let days = Filter::default()
            .with_days(Some(&self.from), self.to.as_deref())
            .map_err(|problem| problem.hint("palisade audit --help"))?;
        Ok(Period { start: days.from.unwrap_or_default(), end: days.until })
    }
}

/// The nodes that supply the statements, which need not be trusted. An auditor without a home needs to name
/// only one address.
fn nodes(context: &Context, source: Option<&CheckpointSource>) -> Result<NodeClient> {
    let mut context = context.clone();
    if context.global.api.is_none() && !context.home.genesis_file().exists() {
        let server = source.filter(|source| source.literal().is_none());
        context.global.api = server.map(|server| node_address(&server.to_string()).to_owned());
    }
    context.node_client().map_err(|error| match from_error(&error).code {
        // Nothing has been sent yet, so there is no address at all.
        ErrorCode::ApiUnreachable if context.global.api.is_none() => problems::node_needed().into(),
        _ => error,
    })
}

/// A source of checkpoints may be the address of a node's verifier page.
fn node_address(source: &str) -> &str {
    let node = source.trim_end_matches('/').strip_suffix("/verify");
    node.filter(|node| node.contains("://")).unwrap_or(source)
}

fn trusted_checkpoint(
    context: &Context,
    nodes: &NodeClient,
    source: Option<CheckpointSource>,
) -> Result<(Checkpoint, CheckpointOrigin)> {
    if let Some(source) = source {
        let trust = source.literal().map_or_else(
            || CheckpointOrigin::Server(source.to_string()),
            |_| CheckpointOrigin::Line,
        );
        let source = source.with_tls(tls(&context.global, &context.home));
        let activity = format!("asking {source} for the checkpoint");
        let checkpoint = while_busy(&activity, || source.fetch())?;
        return Ok((checkpoint, trust));
    }
    let checkpoint = nodes.client(&nodes.chain()?).checkpoint(None)?;
    let has_home = context.home.genesis_file().exists();
    Ok((checkpoint, if has_home { CheckpointOrigin::Home } else { CheckpointOrigin::Testnet }))
}
