//! References: the labels, such as case numbers, by which users know their decisions.
//!
//! A reference says whose answer and whose proof something is. So a command refuses, before it pays,
//! whatever could put one person's data under the reference of another.

use clap::ArgMatches;
use clap::error::ErrorKind;
use palisade_api::{ErrorCode, Problem};
use palisade_sdk::{Request, Result};

use super::inputs::is_word;

/// Refuses `--reference case 2027-115`, in which the shell has made the second word an input.
pub(crate) fn check_quoted(command: &ArgMatches) -> Result<(), clap::Error> {
    let reference = command.try_get_one::<String>("reference").ok().flatten();
    let inputs = command.try_get_many::<String>("inputs").ok().flatten();
    let (Some(reference), Some(inputs)) = (reference, inputs) else {
        return Ok(());
    };
    let next = command.index_of("reference").map(|index| index + 1);
    let mut inputs = inputs.zip(command.indices_of("inputs").into_iter().flatten());
    let Some((word, _)) = inputs.find(|(input, index)| Some(*index) == next && is_word(input))
    else {
        return Ok(());
    };
    let whole = format!("{reference} {word}");
    let text = format!(
        "{word:?} would be sent as a text. If it belongs to the reference, write --reference {whole:?}. \
         Otherwise put it before --reference.\n"
    );
    Err(clap::Error::raw(ErrorKind::InvalidValue, text))
}

/// Gives a request the value of `--reference`.
pub(super) fn assign(request: &mut Request, option: Option<&str>) -> Result<()> {
    let Some(option) = option else { return Ok(()) };
    let text = match &request.reference {
        _ if option.trim().is_empty() => "--reference is empty".to_owned(),
        Some(own) if own != option => {
            format!("--reference is {option:?}, and the request has the reference {own:?}")
        }
        _ => {
            request.reference = Some(option.to_owned());
            return Ok(());
        }
    };
    Err(Problem::new(ErrorCode::InputRefused, text).hint("Leave out --reference."))
}

/// Refuses `--reference` for more than one request.
pub(super) fn check_count(option: Option<&str>, requests: usize) -> Result<()> {
    if option.is_none() || requests <= 1 {
        return Ok(());
    }
    let text = format!("--reference is one reference for {requests} requests");
    Err(Problem::new(ErrorCode::InputRefused, text)
        .hint("Give each row its own reference, in a column that is named reference."))
}
