//! Parses the command line, and prints the help or the error if it names nothing to run.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory as _, FromArgMatches as _};
use palisade_api::{ErrorCode, Problem};

use crate::cli::Cli;
use crate::cmd::run::references;
use crate::output::{Format, Output, set_color};
use crate::{help, suggestions};

/// Parses the command line. In `palisade verify *` or `palisade audit *`, the sender of an archive chooses
/// the arguments: a file called `--checkpoint=…` must not give trust, and an error must not repeat a name
/// that spells a verdict.
pub(crate) fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let checks_foreign_files =
        || matches!(&command_of(args)[..], [command] if command == "verify" || command == "audit");
    let is_planted = |arg: &OsString| {
        arg.as_encoded_bytes().starts_with(b"-") && std::fs::symlink_metadata(arg).is_ok()
    };
    if args.iter().any(is_planted) && checks_foreign_files() {
        let text =
            "a file in this folder is named like an option; check the file in another folder\n";
        return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
    }
    let mut root = Cli::command();
    let matches = root.try_get_matches_from_mut(args).map_err(|error| {
        let is_word = |arg: &OsString| arg.as_encoded_bytes().iter().all(u8::is_ascii_graphic);
        let may_quote =
            !error.use_stderr() || args.iter().skip(1).all(is_word) || !checks_foreign_files();
        if may_quote { with_suggestions(error, args) } else { clap::Error::new(error.kind()) }
    })?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    let path = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let mut command = &root;
    for (name, _) in path.clone() {
        let Some(inner) = command.find_subcommand(name) else { break };
        cli.global.declared = cli.global.declared.of_subcommand(inner);
        command = inner;
    }
    if let Some((_, command)) = path.last() {
        references::check_quoted(command)?;
    }
    Ok(cli)
}

/// Replaces what clap suggests for an unknown command; see [`crate::suggestions`].
fn with_suggestions(mut error: clap::Error, args: &[OsString]) -> clap::Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let parent = command_of(args);
    let parent: Vec<&str> = parent.iter().map(String::as_str).collect();
    let commands = suggestions::commands_for(&Cli::command(), &parent, word);
    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::Suggested);
    if !commands.is_empty() {
        let commands: Vec<String> = commands.iter().map(|it| format!("`palisade {it}`")).collect();
        let tip = format!("did you mean {}?", commands.join(" or "));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Prints help and version on stdout. Prints an error on stderr, and ends it like that of any command.
pub(crate) fn report(error: &clap::Error, args: &[OsString]) -> ExitCode {
    set_color(raw_value(args, "--color").and_then(|it| it.parse().ok()).unwrap_or_default());
    let output = Output { format: Format::Human, quiet: false };
    let command = [vec!["palisade".to_owned()], command_of(args)].concat();
    // clap returns a help text as an error.
    let help = |flag: Option<&str>| {
        help::command().try_get_matches_from(command.iter().map(String::as_str).chain(flag)).err()
    };
    let printed = match error.kind() {
        _ if args.len() <= 1 => help::overview().print_help(),
        ErrorKind::DisplayVersion => error.print(),
        ErrorKind::DisplayHelp => {
            let flag = if args.iter().any(|arg| arg == "-h") { "-h" } else { "--help" };
            help(Some(flag)).as_ref().unwrap_or(error).print()
        }
        kind => {
            // The message quotes arguments, so it is printed as plain text.
            let message = error.render().to_string();
            if kind == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
                drop(help(None).as_ref().unwrap_or(error).print());
            } else {
                output.notice(message.trim_end());
            }
            let problem = Problem::new(ErrorCode::Usage, one_line(&message))
                .hint(format!("{} --help", command.join(" ")));
            return ExitCode::from(output.problem_code(&problem).code());
        }
    };
    if let Err(error) = printed {
        output.exit_on_write_error(&error);
    }
    ExitCode::SUCCESS
}

/// The value of an option in a command line that clap has not parsed to its end.
fn raw_value<'a>(args: &'a [OsString], option: &str) -> Option<&'a str> {
    args.iter().enumerate().find_map(|(index, arg)| match arg.to_str()?.strip_prefix(option)? {
        "" => args.get(index + 1)?.to_str(),
        rest => rest.strip_prefix('='),
    })
}

/// The error message in one line, including indented lines such as the list of missing arguments.
fn one_line(text: &str) -> String {
    let mut lines = text.lines().skip_while(|line| !line.starts_with("error: "));
    // If a subcommand is missing, clap prints the help text, which has no `error: ` line.
    let Some(first) = lines.next().and_then(|line| line.strip_prefix("error: ")) else {
        return "a subcommand is missing".to_owned();
    };
    let rest = lines.take_while(|line| line.starts_with(' '));
    let words: Vec<&str> = std::iter::once(first).chain(rest.map(str::trim)).collect();
    words.join(" ")
}

/// The words of the command that the arguments name, such as `job` and `show`.
fn command_of(args: &[OsString]) -> Vec<String> {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let mut command = &root;
    let mut names = Vec::new();
    let mut words = args.iter().skip(1).filter_map(|arg| arg.to_str());
    while let Some(word) = words.next() {
        if word == "--" {
            break;
        }
        if word == "help" {
            continue;
        }
        if word.starts_with('-') {
            if takes_value(command, word) {
                words.next();
            }
            continue;
        }
        // This word is a positional argument or a misspelt subcommand. In both cases, the hint
        // names the command found so far.
        let Some(found) = command.find_subcommand(word) else {
            break;
        };
        names.push(found.get_name().to_owned());
        command = found;
    }
    names
}

/// Whether an option takes the next argument as its value.
fn takes_value(command: &Command, option: &str) -> bool {
    let long = option.strip_prefix("--");
    let found = command.get_arguments().find(|arg| match long {
        Some(name) => arg.get_long() == Some(name),
        None => arg.get_short() == option.chars().nth(1) && option.chars().count() == 2,
    });
    found.is_some_and(|arg| arg.get_action().takes_values())
}

/// Whether the arguments ask for `--version` as JSON. clap reports `--version` as an error without
/// returning the other options, so `--output` is searched in the raw arguments.
pub(crate) fn asks_for_json_version(error: &clap::Error, args: &[OsString]) -> bool {
    let wants_json = raw_value(args, "--output") == Some("json");
    error.kind() == clap::error::ErrorKind::DisplayVersion && wants_json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_arguments_are_listed() {
        let text = "error: the following arguments were not provided:\n  --model <MODEL>\n  <X>\n\n\
                    Usage: palisade\n";
        assert_eq!(
            one_line(text),
            "the following arguments were not provided: --model <MODEL> <X>"
        );
        assert_eq!(one_line("error: unknown `x`\n\n  tip: y\n"), "unknown `x`");
        assert_eq!(one_line("Jobs\n\nUsage: palisade job\n"), "a subcommand is missing");
    }

    #[test]
    fn hint_names_the_used_command() {
        for (line, expected) in [
            ("palisade", ""),
            ("palisade fly", ""),
            ("/usr/bin/palisade job", "job"),
            ("palisade job show --modle x", "job show"),
            ("palisade job fly show", "job"),
            ("palisade --output json job list", "job list"),
            ("palisade --output=json -v job list", "job list"),
            ("palisade --home job status --x", "status"),
            ("palisade job --home x cancel", "job cancel"),
            ("palisade testnet fault murder bob", "testnet fault"),
            ("palisade account transfer job list", "account transfer"),
            ("palisade testnet wait --timeout", "testnet wait"),
            ("palisade help job list", "job list"),
            ("palisade -- job", ""),
        ] {
            let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            assert_eq!(command_of(&args).join(" "), expected, "{line}");
        }
    }
}
