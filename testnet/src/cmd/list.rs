//! `testnet status --all`: the running testnets of this user, in whichever folder they were started.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_node::modes::SUPERVISOR_MODE;
use serde::Serialize;

use super::print_document;
use crate::cli::Context;
use crate::files::NetDir;

#[derive(Serialize)]
struct TestnetListDocument<'a> {
    schema: &'static str,
    testnets: &'a [TestnetRow],
}

#[derive(Serialize)]
struct TestnetRow {
    name: String,
    nodes: usize,
    api: String,
    gateway_url: Option<String>,
    folder: String,
}

pub(crate) fn run(context: &Context) -> Result<()> {
    let mut folders: Vec<PathBuf> = supervised_folders().collect();
    folders.sort();
    folders.dedup();
    let row = |dir: NetDir| {
        let net = dir.endpoints().ok()?;
        let name = dir.name();
        let nodes = net.nodes.len();
        let gateway_url = net.gateway.map(|gateway| gateway.url);
        Some(TestnetRow { name, nodes, api: net.api, gateway_url, folder: net.folder })
    };
    let rows: Vec<TestnetRow> = folders.into_iter().map(NetDir::at).filter_map(row).collect();
    let document = TestnetListDocument { schema: "palisade.testnet-list/1", testnets: &rows };
    print_document(context, &document, || {
        if rows.is_empty() {
            return "no testnet is running: `palisade testnet up` starts one".to_owned();
        }
        let mut text = format!("{:<12} NODES  {:<23} {:<23} FOLDER", "NAME", "EXPLORER", "GATEWAY");
        for TestnetRow { name, nodes, api, gateway_url, folder } in &rows {
            let gateway = gateway_url.as_deref().unwrap_or("-");
            text.push_str(&format!("\n{name:<12} {nodes:<6} {api:<23} {gateway:<23} {folder}"));
        }
        text
    })
}

/// The folders for which this user has a supervisor process. Unlike a file with such a list, the
/// process table is never out of date.
pub(super) fn supervised_folders() -> impl Iterator<Item = PathBuf> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(|process| supervised_folder(&process.path()))
}

fn supervised_folder(process: &Path) -> Option<PathBuf> {
    process.metadata().ok().filter(|found| found.uid() == nix::unistd::geteuid().as_raw())?;
    let command = fs::read(process.join("cmdline")).ok()?;
    let mut arguments = command.split(|byte| *byte == 0).map(OsStr::from_bytes);
    arguments.nth(1).filter(|mode| *mode == SUPERVISOR_MODE)?;
    Some(fs::read_link(process.join("cwd")).ok()?.join(arguments.next()?))
}
