//! Prints data on stdout. Unlike `println!`, it does not panic if that fails.

use std::io;

use anyhow::Result;
use palisade_terminal::Text;

use crate::error;

/// Prints a line of data.
///
/// # Errors
/// If writing to stdout fails. A closed pipe is not an error.
pub(crate) fn print_data(text: &str) -> Result<()> {
    print_styled(&Text::from(text))
}

pub(crate) fn print_styled(text: &Text) -> Result<()> {
    ignore_closed_pipe(palisade_terminal::print(text))
}

fn ignore_closed_pipe(written: io::Result<()>) -> Result<()> {
    match written {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(error::stdout_failed(&error).into())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_closed_pipe_is_ignored() {
        ignore_closed_pipe(Err(io::ErrorKind::BrokenPipe.into())).unwrap();
        let error = ignore_closed_pipe(Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        let error = error.downcast_ref::<palisade_api::Problem>().unwrap();
        assert_eq!((error.code.as_str(), error.exit_code), ("storage.failed", 76));
    }
}
