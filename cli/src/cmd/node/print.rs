//! `palisade node print`: prints a node's configuration, and the rules that protect it and its jobs.

mod firewall;
mod seccomp;

use anyhow::Result;
use clap::ValueEnum;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_node::config::load::commented_default;
use serde::Serialize;

use self::firewall::FirewallArgs;
use super::config::{CONFIG_SCHEMA, ConfigDocument};
use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct PrintArgs {
    /// What to print.
    #[arg(value_enum, value_name = "WHAT")]
    subject: PrintSubject,
    /// For `config`: also print the file or variable that each non-default value comes from.
    #[arg(long)]
    origins: bool,
    #[command(flatten)]
    firewall: FirewallArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PrintSubject {
    /// The configuration in effect.
    Config,
    /// A commented configuration file with every default.
    DefaultConfig,
    /// Rules for `nft -f -`. They limit floods, and leave the port for peers open to all unless the node has
    /// sentries. On a members' chain, the node itself refuses peers without a pass.
    Firewall,
    /// The seccomp profile that a container needs so that jobs can run inside it.
    ContainerProfile,
    /// The system calls and limits of a job in the sandbox, with reasons.
    SandboxProfile,
}

#[derive(Serialize)]
struct DefaultsDocument<'a> {
    schema: &'static str,
    toml: &'a str,
}

pub(super) fn run(context: &Context, args: &PrintArgs) -> Result<Exit> {
    refuse_unused_options(args)?;
    match args.subject {
        PrintSubject::Config => print_config(context, args)?,
        PrintSubject::DefaultConfig => {
            let toml = commented_default();
            let document = DefaultsDocument { schema: CONFIG_SCHEMA, toml: &toml };
            context.output.document(&document, || toml.clone());
        }
        PrintSubject::Firewall => return firewall::run(context, &args.firewall),
        PrintSubject::ContainerProfile => seccomp::print_container_profile(context)?,
        PrintSubject::SandboxProfile => seccomp::print_sandbox_profile(context)?,
    }
    Ok(Exit::Ok)
}

/// clap cannot make an option require a certain value of an argument.
fn refuse_unused_options(args: &PrintArgs) -> Result<(), Problem> {
    let detail = if args.origins && args.subject != PrintSubject::Config {
        "--origins applies only to `config`"
    } else if args.firewall != FirewallArgs::default() && args.subject != PrintSubject::Firewall {
        "--format, --lockdown, --keep, --worker and --bans apply only to `firewall`"
    } else {
        return Ok(());
    };
    Err(Problem::new(ErrorCode::Usage, detail).hint("palisade node print --help"))
}

fn print_config(context: &Context, args: &PrintArgs) -> Result<()> {
    let loaded = context.checked_config()?;
    let mut text = toml::to_string(&loaded.config)?;
    if args.origins {
        for origin in &loaded.origins {
            text.push_str(&format!("# {} from {}\n", origin.key, origin.from));
        }
    }
    context.output.document(&ConfigDocument::new(context, &loaded), || text);
    Ok(())
}
