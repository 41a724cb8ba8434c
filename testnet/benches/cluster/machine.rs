//! Describes the machine and the measured binary, for the header of the benchmark report.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

/// Returns three lines: hardware and kernel, version of the binary, and the current load average.
///
/// # Errors
/// If the binary does not run.
pub(crate) fn describe(binary: &Path) -> Result<Vec<String>> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpuinfo = read("/proc/cpuinfo");
    let cpu_model =
        cpuinfo.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    let cpu_model = cpu_model.map_or("unknown processor", |(_, name)| name.trim()).to_owned();
    let cores = std::thread::available_parallelism()?;
    let meminfo = read("/proc/meminfo");
    let kib = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib: u64 = kib.and_then(|text| text.split_whitespace().next()?.parse().ok()).unwrap_or(0);
    let kernel = read("/proc/sys/kernel/osrelease").trim().to_owned();
    let load_average = read("/proc/loadavg");
    let load_average = load_average.split(' ').next().unwrap_or("unknown").to_owned();
    let version = version(binary)?;
    Ok(vec![
        format!(
            "{cpu_model}, {cores} cores, {} GiB memory, Linux {kernel}, {}",
            kib >> 20,
            std::env::consts::ARCH
        ),
        format!("{version}, release profile; nodes, clients and this program share the cores"),
        format!("load average of the machine before the run: {load_average}"),
    ])
}

/// Returns the output of the binary's `--version`.
///
/// # Errors
/// If it does not run.
pub(crate) fn version(binary: &Path) -> Result<String> {
    let output = Command::new(binary).arg("--version").output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
