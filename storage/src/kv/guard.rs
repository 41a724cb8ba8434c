//! Turns panics of the database at startup into errors.
//!
//! sled panics if its files are damaged. The node should then rebuild the state instead of
//! crashing, so it opens and first reads the database inside `guarded`. The process's panic hook
//! runs before the panic is caught, so the hook must not exit while [`panic_is_guarded`] returns
//! true.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::StoreError;

thread_local! {
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Whether a panic of the current thread will be caught by `guarded`.
#[must_use]
pub fn panic_is_guarded() -> bool {
    GUARDED.with(Cell::get)
}

/// Runs `work`, turning a panic into [`StoreError::Panicked`].
pub(crate) fn guarded<T>(work: impl FnOnce() -> T) -> Result<T, StoreError> {
    let was_guarded = GUARDED.with(|guarded| guarded.replace(true));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    GUARDED.with(|guarded| guarded.set(was_guarded));
    outcome.map_err(|payload| StoreError::Panicked(message(payload.as_ref())))
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no message").to_owned()
}
