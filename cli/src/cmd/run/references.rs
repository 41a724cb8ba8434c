//! References: the labels, such as case numbers, by which users know their decisions.
//!
//! A reference says whose answer and whose proof something is. So a command refuses, before it pays,
//! whatever could put one person's data under the reference of another.

use std::collections::BTreeMap;

use clap::ArgMatches;
use clap::error::ErrorKind;
use palisade_api::{ErrorCode, Problem};
use palisade_sdk::{Request, Result};

use super::inputs::is_word;

const OWN_REFERENCES: &str =
    "Give each row its own reference, in a column of the CSV file that is named reference.";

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

/// Gives the only request the value of `--reference`. Then checks that each request has a reference of its
/// own, or that none has any.
pub(super) fn assign(requests: &mut [Request], option: Option<&str>) -> Result<()> {
    match (option, &mut *requests) {
        (None, _) => {}
        (Some(option), [Request { reference: Some(own), .. }]) if own != option => {
            let text =
                format!("--reference is {option:?}, and the request has the reference {own:?}");
            return Err(refused(&text).hint("Leave out --reference."));
        }
        (Some(option), [only]) => only.reference = Some(option.to_owned()),
        (Some(_), all) => {
            return Err(refused(&format!(
                "--reference is one reference for {} requests",
                all.len()
            )));
        }
    }
    if requests.iter().all(|request| request.reference.is_none()) {
        return Ok(());
    }
    let mut rows = BTreeMap::new();
    for (request, row) in requests.iter().zip(1_usize..) {
        let Some(reference) = request.reference.as_deref().filter(|it| !it.trim().is_empty())
        else {
            return Err(refused(&format!("row {row} has no reference")));
        };
        if let Some(first) = rows.insert(reference, row) {
            return Err(refused(&format!(
                "rows {first} and {row} have the same reference {reference:?}"
            )));
        }
    }
    Ok(())
}

fn refused(why: &str) -> Problem {
    Problem::new(ErrorCode::InputRefused, why).hint(OWN_REFERENCES)
}
