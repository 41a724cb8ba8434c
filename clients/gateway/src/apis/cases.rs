//! [`CaseChecker`]: checks the rows and references of one call, with the code that checks a file.

use palisade_inputs::{Case, Cause, Input, NamedValues, Reader};
use palisade_requests::{Request, Task};

use crate::apis::refused::RefusedItem;
use crate::models::catalog::ServedModel;

pub(crate) struct CaseChecker<'a> {
    served: &'a ServedModel,
    /// `None` for a model without a card, whose calls have one request.
    reader: Option<Reader>,
    /// The caller's name for a position, such as `instances[3]`.
    name: &'a (dyn Fn(usize) -> String + Sync),
}

/// Records are found, handed out and erased by reference, so one for two decisions would give one person's
/// data to another. But an embedding decides nothing, and the texts of a call are often the chunks of one
/// document.
pub(crate) fn may_share_reference(served: &ServedModel) -> bool {
    served.task() == Task::Embedding
}

impl<'a> CaseChecker<'a> {
    pub(crate) fn new(served: &'a ServedModel, name: &'a (dyn Fn(usize) -> String + Sync)) -> Self {
        Self { served, reader: served.reader.clone(), name }
    }

    /// The request for a row of a table. `given` is the reference that the call has beside it.
    pub(crate) fn row(
        &mut self,
        at: usize,
        row: &NamedValues,
        given: Option<&str>,
    ) -> Result<Request, RefusedItem> {
        let checked = self.reader.as_mut().map(|reader| reader.row(at as u64, row, given));
        match checked.transpose() {
            Ok(Some(Case { reference, input: Input::Request(body), .. })) => {
                Ok(Request { body, reference })
            }
            Ok(_) => Err(RefusedItem::new(at, given, "the model takes no rows")),
            Err(refusal) => {
                Err(self.refuse(at, refusal.reference.as_deref().or(given), &refusal.cause))
            }
        }
    }

    /// Checks the reference of any other request.
    pub(crate) fn request(&mut self, at: usize, request: Request) -> Result<Request, RefusedItem> {
        let reference = request.reference.as_deref();
        match self.reader.as_mut().map(|reader| reader.check_reference(at as u64, reference)) {
            Some(Err(Cause::RepeatedReference { .. })) if may_share_reference(self.served) => {
                Ok(request)
            }
            Some(Err(cause)) => Err(self.refuse(at, reference, &cause)),
            Some(Ok(())) | None => Ok(request),
        }
    }

    /// A call has no lines, so another item is named as its caller does.
    fn refuse(&self, at: usize, reference: Option<&str>, cause: &Cause) -> RefusedItem {
        let name = |line: &u64| (self.name)(usize::try_from(*line).unwrap_or(usize::MAX));
        let message = match cause {
            Cause::RepeatedReference { first } => {
                format!("{} has the same reference, and each needs its own", name(first))
            }
            Cause::UnexpectedReference { first } => {
                format!("it has a reference, but {} has none", name(first))
            }
            _ => cause.to_string(),
        };
        RefusedItem::new(at, reference, message)
    }
}
