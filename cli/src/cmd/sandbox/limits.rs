//! Parses the `--limit NAME=VALUE` argument of `palisade sandbox run`.

use anyhow::Result;
use palisade_api::{ErrorCode, refuse};
use palisade_sandbox::Limits;

const NAMES: &str =
    "wall, cpu, memory, address_space, tasks, open_files, file_size, stdin, stdout, stderr";

/// The unit of a limit's value.
enum LimitUnit {
    Millis,
    Bytes,
    Count,
}

/// Sets one limit from `NAME=VALUE`. `RunSpec::validate` later checks all limits against the
/// profile's maximum. After an error, `limits` may be partly modified and must not be used.
pub(super) fn set(limits: &mut Limits, text: &str) -> Result<()> {
    let Some((name, value)) = text.split_once('=') else {
        refuse!(ErrorCode::SandboxSpec, "--limit {text}: write NAME=VALUE; names are {NAMES}");
    };
    let (field, unit) = match name {
        "wall" | "wall_ms" => (&mut limits.wall_ms, LimitUnit::Millis),
        "cpu" | "cpu_ms" => (&mut limits.cpu_ms, LimitUnit::Millis),
        "memory" | "memory_bytes" => (&mut limits.memory_bytes, LimitUnit::Bytes),
        "address_space" | "address_space_bytes" => {
            (limits.address_space_bytes.insert(0), LimitUnit::Bytes)
        }
        "tasks" => (&mut limits.tasks, LimitUnit::Count),
        "open_files" => (&mut limits.open_files, LimitUnit::Count),
        "file_size" | "file_bytes" => (&mut limits.file_bytes, LimitUnit::Bytes),
        "stdin" | "stdin_bytes" => (&mut limits.stdin_bytes, LimitUnit::Bytes),
        "stdout" | "stdout_bytes" => (&mut limits.stdout_bytes, LimitUnit::Bytes),
        "stderr" | "stderr_bytes" => (&mut limits.stderr_bytes, LimitUnit::Bytes),
        _ => refuse!(ErrorCode::SandboxSpec, "there is no limit {name:?}; names are {NAMES}"),
    };
    let Some(number) = parse_value(value, &unit) else {
        let example = match unit {
            LimitUnit::Millis => "2s or 500ms",
            LimitUnit::Bytes => "64MiB, 8KiB or 4096",
            LimitUnit::Count => "4",
        };
        refuse!(ErrorCode::SandboxSpec, "--limit {name}: {value:?} is invalid; write {example}");
    };
    *field = number;
    Ok(())
}

/// Parses a number with an optional suffix; `None` if it is malformed or in another unit.
fn parse_value(value: &str, unit: &LimitUnit) -> Option<u64> {
    let suffix_start = value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len());
    let (number, suffix) = value.split_at(suffix_start);
    let number: u64 = number.parse().ok()?;
    let factor = match (unit, suffix) {
        (_, "") | (LimitUnit::Millis, "ms") | (LimitUnit::Bytes, "B") => 1,
        (LimitUnit::Millis, "s") => 1000,
        (LimitUnit::Bytes, "K" | "KiB") => 1 << 10,
        (LimitUnit::Bytes, "M" | "MiB") => 1 << 20,
        (LimitUnit::Bytes, "G" | "GiB") => 1 << 30,
        _ => return None,
    };
    number.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_units_and_invalid_ones_are_rejected() {
        let mut limits = Limits::ceiling(palisade_sandbox::Profile::Native);
        for text in ["wall=2s", "cpu=3s", "memory=64MiB", "tasks=2", "address_space=1K"] {
            set(&mut limits, text).unwrap();
        }
        assert_eq!((limits.wall_ms, limits.cpu_ms), (2000, 3000));
        assert_eq!((limits.memory_bytes, limits.tasks), (64 << 20, 2));
        assert_eq!(limits.address_space_bytes, Some(1024));
        for text in [
            "wall",
            "wall=",
            "wall=2h",
            "wall=-1",
            "tasks=1s",
            "cpu=500KiB",
            "speed=1",
            "memory=99999999999G",
        ] {
            let error = set(&mut limits, text).unwrap_err().to_string();
            assert!(!error.is_empty(), "{text}");
        }
    }
}
