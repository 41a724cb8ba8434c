//! Interpreter and constructors for the classic BPF instructions that seccomp filters use.
//!
//! `merge.rs` uses the interpreter to find the system calls whose decision does not depend on
//! arguments. Tests use it to compare the merged filter with the separate ones.

use seccompiler::sock_filter;

// Opcodes from `linux/filter.h`. Each instruction takes the constant `k` as its operand.
const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const JUMP: u16 = 0x05;
const JUMP_EQUAL: u16 = 0x15;
const JUMP_GREATER: u16 = 0x25;
const JUMP_AT_LEAST: u16 = 0x35;
const RETURN: u16 = 0x06;

// Byte offsets in `struct seccomp_data`.
const NUMBER_OFFSET: u32 = 0;
const ARCHITECTURE_OFFSET: u32 = 4;
const ARGUMENTS_OFFSET: u32 = 16;

/// A system call as a filter sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Syscall {
    pub(crate) architecture: u32,
    pub(crate) number: u32,
    /// `None` if unknown; a filter that needs them returns [`FilterDecision::DependsOnArguments`].
    pub(crate) arguments: Option<[u64; 6]>,
}

/// Result of a filter for one system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FilterDecision {
    /// A `SECCOMP_RET_*` action with its data.
    Action(u32),
    /// The filter needs arguments that are unknown.
    DependsOnArguments,
}

/// Runs a filter. Returns `None` for an unsupported instruction or a jump past the end.
pub(crate) fn evaluate(program: &[sock_filter], call: &Syscall) -> Option<FilterDecision> {
    let mut accumulator = 0u32;
    let mut pc = 0usize;
    loop {
        let instruction = program.get(pc)?;
        pc += 1;
        let taken = match instruction.code {
            LOAD => {
                match load(call, instruction.k)? {
                    Some(value) => accumulator = value,
                    None => return Some(FilterDecision::DependsOnArguments),
                }
                continue;
            }
            AND => {
                accumulator &= instruction.k;
                continue;
            }
            JUMP => {
                pc += usize::try_from(instruction.k).ok()?;
                continue;
            }
            RETURN => return Some(FilterDecision::Action(instruction.k)),
            JUMP_EQUAL => accumulator == instruction.k,
            JUMP_GREATER => accumulator > instruction.k,
            JUMP_AT_LEAST => accumulator >= instruction.k,
            _ => return None,
        };
        pc += usize::from(if taken { instruction.jt } else { instruction.jf });
    }
}

/// Reads a 32-bit word of `struct seccomp_data`. Returns `None` for an unsupported offset, and
/// `Some(None)` if the word is part of an argument and the arguments are unknown.
fn load(call: &Syscall, offset: u32) -> Option<Option<u32>> {
    match offset {
        NUMBER_OFFSET => Some(Some(call.number)),
        ARCHITECTURE_OFFSET => Some(Some(call.architecture)),
        _ => {
            let word = offset.checked_sub(ARGUMENTS_OFFSET)? / 4;
            let Some(arguments) = call.arguments else {
                return Some(None);
            };
            let argument = arguments.get(usize::try_from(word / 2).ok()?)?;
            // Each argument has two words, the low one first.
            let half = if word % 2 == 0 { argument & 0xffff_ffff } else { argument >> 32 };
            Some(u32::try_from(half).ok())
        }
    }
}

pub(crate) fn load_architecture() -> sock_filter {
    instruction(LOAD, 0, 0, ARCHITECTURE_OFFSET)
}

pub(crate) fn load_number() -> sock_filter {
    instruction(LOAD, 0, 0, NUMBER_OFFSET)
}

/// Skips `yes` instructions if the accumulator is `value`, else `no`.
pub(crate) fn if_equal(value: u32, yes: u8, no: u8) -> sock_filter {
    instruction(JUMP_EQUAL, yes, no, value)
}

/// Skips `yes` instructions if the accumulator is `value` or more, else `no`.
pub(crate) fn if_at_least(value: u32, yes: u8, no: u8) -> sock_filter {
    instruction(JUMP_AT_LEAST, yes, no, value)
}

/// Skips `count` instructions unconditionally.
pub(crate) fn skip(count: u32) -> sock_filter {
    instruction(JUMP, 0, 0, count)
}

/// Ends the filter with a `SECCOMP_RET_*` action.
pub(crate) fn finish(action: u32) -> sock_filter {
    instruction(RETURN, 0, 0, action)
}

fn instruction(code: u16, jt: u8, jf: u8, k: u32) -> sock_filter {
    sock_filter { code, jt, jf, k }
}
