//! Checks that a program is statically linked before `palisade sandbox run` starts it. The sandbox
//! contains no interpreter and no dynamic loader, so for scripts and dynamically linked programs
//! the kernel would only report "no such file".

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};

/// Bytes read from a file: enough for the ELF header and the program headers.
const HEAD_BYTES: u64 = 16 * 1024;

// Names, offsets and values of the ELF-64 specification, for little-endian files.
const EI_CLASS: usize = 4;
const EI_DATA: usize = 5;
const ELFCLASS64: u8 = 2;
const ELFDATA2LSB: u8 = 1;
const E_MACHINE: usize = 18;
const EM_X86_64: u16 = 62;
const EM_AARCH64: u16 = 183;
const OWN_MACHINE: u16 = if cfg!(target_arch = "aarch64") { EM_AARCH64 } else { EM_X86_64 };
const E_PHOFF: usize = 32;
const E_PHENTSIZE: usize = 54;
const E_PHNUM: usize = 56;
const P_OFFSET: usize = 8;
const PT_INTERP: u32 = 3;

/// Finds a program by path or in `PATH`, as a shell does.
pub(super) fn locate(program: &str) -> Result<PathBuf> {
    if program.contains('/') {
        return Ok(PathBuf::from(program));
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path)
        .map(|directory| directory.join(program))
        .find(|candidate| candidate.is_file());
    found.ok_or_else(|| {
        Problem::new(ErrorCode::SandboxMissing, format!("no program {program:?} in PATH")).into()
    })
}

/// Rejects files that are not static executables, with a hint.
pub(super) fn check(path: &Path) -> Result<()> {
    let shown = path.display();
    let to_problem = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            Problem::new(ErrorCode::SandboxMissing, format!("no file {shown}"))
        }
        _ => Problem::new(ErrorCode::SandboxFile, format!("{shown}: {error}")),
    };
    // Check the file type first, because opening a named pipe blocks.
    let metadata = std::fs::metadata(path).map_err(to_problem)?;
    if !metadata.is_file() {
        refuse!(ErrorCode::SandboxProgram, "{shown} is not a regular file");
    }
    let file = File::open(path).map_err(to_problem)?;
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head).map_err(to_problem)?;
    match file_kind(&head) {
        ExecutableKind::Static if metadata.permissions().mode() & 0o111 == 0 => {
            refuse!(ErrorCode::SandboxProgram, "{shown} is not executable: chmod +x {shown}")
        }
        ExecutableKind::Static => Ok(()),
        ExecutableKind::Script => refuse!(
            ErrorCode::SandboxProgram,
            "{shown} is a script: run a static build of its interpreter, and pass the script with --stdin or --input"
        ),
        ExecutableKind::Dynamic(loader) => refuse!(
            ErrorCode::SandboxProgram,
            "{shown} is dynamically linked, and the sandbox has no {loader}: link it statically (-static, crt-static, CGO_ENABLED=0)"
        ),
        ExecutableKind::OtherCpu => {
            refuse!(ErrorCode::SandboxProgram, "{shown} is for another processor architecture")
        }
        ExecutableKind::Unknown => {
            refuse!(ErrorCode::SandboxProgram, "{shown} is not an ELF executable")
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum ExecutableKind {
    Static,
    /// Path of the dynamic loader that the program needs.
    Dynamic(String),
    Script,
    OtherCpu,
    Unknown,
}

fn file_kind(head: &[u8]) -> ExecutableKind {
    if head.starts_with(b"#!") {
        return ExecutableKind::Script;
    }
    if !head.starts_with(b"\x7fELF") {
        return ExecutableKind::Unknown;
    }
    let is_64_little = head.get(EI_CLASS..=EI_DATA) == Some(&[ELFCLASS64, ELFDATA2LSB]);
    if !is_64_little || u16_at(head, E_MACHINE) != Some(OWN_MACHINE) {
        return ExecutableKind::OtherCpu;
    }
    linkage(head).unwrap_or(ExecutableKind::Unknown)
}

/// Classifies an ELF file as static or dynamic by searching its program headers for `PT_INTERP`.
/// Returns `None` if the headers are invalid.
fn linkage(head: &[u8]) -> Option<ExecutableKind> {
    let table = usize::try_from(u64_at(head, E_PHOFF)?).ok()?;
    let size = usize::from(u16_at(head, E_PHENTSIZE)?);
    let count = usize::from(u16_at(head, E_PHNUM)?);
    for index in 0..count {
        let program_header = table.checked_add(index.checked_mul(size)?)?;
        // The type, `p_type`, is the first field.
        let Some(segment_type) = u32_at(head, program_header) else {
            // The program headers extend beyond the bytes that were read; let the kernel decide.
            return Some(ExecutableKind::Static);
        };
        if segment_type == PT_INTERP {
            let start = u64_at(head, program_header.checked_add(P_OFFSET)?)?;
            let segment = head.get(usize::try_from(start).ok()?..).unwrap_or_default();
            let path = segment.split(|byte| *byte == 0).next().unwrap_or_default();
            let loader = String::from_utf8_lossy(path).into_owned();
            return Some(ExecutableKind::Dynamic(loader));
        }
    }
    Some(ExecutableKind::Static)
}

fn bytes_at<const N: usize>(head: &[u8], offset: usize) -> Option<[u8; N]> {
    head.get(offset..offset.checked_add(N)?)?.try_into().ok()
}

fn u16_at(head: &[u8], offset: usize) -> Option<u16> {
    bytes_at(head, offset).map(u16::from_le_bytes)
}

fn u32_at(head: &[u8], offset: usize) -> Option<u32> {
    bytes_at(head, offset).map(u32::from_le_bytes)
}

fn u64_at(head: &[u8], offset: usize) -> Option<u64> {
    bytes_at(head, offset).map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head_of(path: &str) -> Vec<u8> {
        let mut head = Vec::new();
        let file = File::open(path).unwrap();
        file.take(HEAD_BYTES).read_to_end(&mut head).unwrap();
        head
    }

    #[test]
    fn file_kinds_are_distinguished() {
        assert_eq!(file_kind(b"#!/bin/sh\n"), ExecutableKind::Script);
        assert_eq!(file_kind(b""), ExecutableKind::Unknown);
        assert_eq!(file_kind(b"\x7fELF\x02\x01\x01"), ExecutableKind::OtherCpu);
        assert_eq!(file_kind(b"\x7fELF\x01\x01\x01"), ExecutableKind::OtherCpu);
        // The test binary is statically linked, like `palisade`; `/bin/true` is not.
        let test_binary = std::env::current_exe().unwrap();
        let head = head_of(test_binary.to_str().unwrap());
        assert_eq!(file_kind(&head), ExecutableKind::Static);
        assert!(
            matches!(file_kind(&head_of("/bin/true")), ExecutableKind::Dynamic(loader) if loader.starts_with('/'))
        );
    }

    #[test]
    fn a_damaged_header_does_not_panic() {
        let test_binary = std::env::current_exe().unwrap();
        let head = head_of(test_binary.to_str().unwrap());
        for at in 0..64 {
            for value in [0x00, 0x7f, 0xff] {
                let mut damaged = head.clone();
                damaged[at] = value;
                file_kind(&damaged);
                file_kind(&damaged[..at]);
            }
        }
    }
}
