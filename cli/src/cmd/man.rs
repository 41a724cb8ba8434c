//! `palisade man`: writes manual pages, generated from the command line parser.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Command;
use palisade_api::{ErrorCode, Exit, Problem};
use serde::Serialize;

use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct ManArgs {
    /// Directory for the pages; created if it does not exist.
    dir: PathBuf,
}

#[derive(Serialize)]
struct ManPages<'a> {
    schema: &'static str,
    dir: String,
    pages: &'a [String],
}

/// Writes a page for each command, such as `palisade-job-watch.1`.
pub(crate) fn run(context: &Context, args: &ManArgs, mut command: Command) -> Result<Exit> {
    let dir = &args.dir;
    std::fs::create_dir_all(dir).map_err(|error| write_problem(dir, &error))?;
    command.build();
    let mut pages = Vec::new();
    write_pages(dir, command, &mut pages)?;
    let document =
        ManPages { schema: "palisade.man/1", dir: dir.display().to_string(), pages: &pages };
    context.output.document(&document, || {
        format!(
            "{} pages in {}\nnext: man {}/palisade.1",
            pages.len(),
            dir.display(),
            dir.display()
        )
    });
    Ok(Exit::Ok)
}

fn write_problem(dir: &Path, error: &std::io::Error) -> Problem {
    let text = format!("cannot write to {}: {error}", dir.display());
    Problem::new(ErrorCode::StorageFailed, text)
        .hint("name a directory that you can write to, on a disk with free space")
}

/// Writes the page of a command and those of its subcommands, and adds their file names to `pages`.
/// `clap_mangen::generate_to` is not used, because it does not return the file names.
fn write_pages(dir: &Path, command: Command, pages: &mut Vec<String>) -> Result<()> {
    let subcommands: Vec<Command> =
        command.get_subcommands().filter(|sub| !sub.is_hide_set()).cloned().collect();
    let page = clap_mangen::Man::new(command);
    let path = page.generate_to(dir).map_err(|error| write_problem(dir, &error))?;
    let name = path.file_name().unwrap_or_default();
    pages.push(name.to_string_lossy().into_owned());
    subcommands.into_iter().try_for_each(|sub| write_pages(dir, sub, pages))
}
