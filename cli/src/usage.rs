//! Parses the command line, and prints the help or the error if it names nothing to run.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory as _, FromArgMatches as _};
use palisade_api::{ErrorCode, Problem};

use crate::cli::Cli;
use crate::cmd::job::references;
use crate::help;
use crate::output::{Format, Output, set_color};

/// Parses the command line. In `palisade verify *` or `palisade audit *`, the sender of an archive chooses
/// the arguments: a file called `--checkpoint=…` must not give trust, and an error must not repeat a name
/// that spells a verdict.
pub(crate) fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let checks_foreign_files =
        || matches!(command_of(args).as_str(), "palisade verify" | "palisade audit");
    let is_planted = |arg: &OsString| {
        arg.as_encoded_bytes().starts_with(b"-") && std::fs::symlink_metadata(arg).is_ok()
    };
    if args.iter().any(is_planted) && checks_foreign_files() {
        let text =
            "a file in this folder is named like an option; check the file in another folder\n";
        return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
    }
    let matches = Cli::command().try_get_matches_from(args).map_err(|error| {
        let is_word = |arg: &OsString| arg.as_encoded_bytes().iter().all(u8::is_ascii_graphic);
        let may_quote =
            !error.use_stderr() || args.iter().skip(1).all(is_word) || !checks_foreign_files();
        if may_quote { error } else { clap::Error::new(error.kind()) }
    })?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    let path = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    cli.global.command = Some(path.clone().map(|(name, _)| name).collect::<Vec<_>>().join(" "));
    if let Some((_, command)) = path.last() {
        references::check_quoted(command)?;
    }
    Ok(cli)
}

/// Prints help and version on stdout. Prints an error on stderr, and ends it like that of any command.
pub(crate) fn report(error: &clap::Error, args: &[OsString]) -> ExitCode {
    set_color(raw_value(args, "--color").and_then(|it| it.parse().ok()).unwrap_or_default());
    let output = Output { format: Format::Human, quiet: false };
    let command = command_of(args);
    // clap returns a help text as an error.
    let help = |flag: Option<&str>| {
        help::command().try_get_matches_from(command.split(' ').chain(flag)).err()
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
                .hint(format!("{command} --help"));
            return ExitCode::from(output.problem_code(&problem).code());
        }
    };
    if let Err(error) = printed {
        output.exit_on_write_error(&error);
    }
    ExitCode::SUCCESS
}

/// The value of an option in a command line that clap has not parsed to its end.
pub(crate) fn raw_value<'a>(args: &'a [OsString], option: &str) -> Option<&'a str> {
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

/// The command that the arguments name, such as `palisade job submit`.
fn command_of(args: &[OsString]) -> String {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let mut command = &root;
    let mut names = vec![root.get_name().to_owned()];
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
    names.join(" ")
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
            ("palisade", "palisade"),
            ("palisade fly", "palisade"),
            ("/usr/bin/palisade job", "palisade job"),
            ("palisade job submit --modle x", "palisade job submit"),
            ("palisade job fly submit", "palisade job"),
            ("palisade --output json job list", "palisade job list"),
            ("palisade --output=json -v job list", "palisade job list"),
            ("palisade --home job status --x", "palisade status"),
            ("palisade job --home x cancel", "palisade job cancel"),
            ("palisade testnet fault murder bob", "palisade testnet fault"),
            ("palisade account transfer job list", "palisade account transfer"),
            ("palisade testnet wait --timeout", "palisade testnet wait"),
            ("palisade help job list", "palisade job list"),
            ("palisade -- job", "palisade"),
        ] {
            let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            assert_eq!(command_of(&args), expected, "{line}");
        }
    }
}
