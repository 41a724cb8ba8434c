//! [`Reader`]: the checks that every row passes, wherever it comes from.

use std::sync::Arc;

use palisade_requests::{Card, RequestBody, Task};

use crate::json::{self, NamedValues};
use crate::layout::{Layout, Wanted};
use crate::record::{Kind, Record};
use crate::references::{self, SeenReferences};
use crate::spelling::is_reference_of_total;
use crate::values::{self, Columns, Notation};
use crate::{Case, Cases, Cause, Damage, Format, Input, Options, References, Refusal, Source};

/// An object that has a text and one of these is a request whose `task` was forgotten.
const REQUEST_MEMBERS: [&str; 4] = ["pair", "truncate", "aggregation", "max_tokens"];

/// Checks the cases of one batch for one model. Make a new one to read the batch again, or clone one
/// that has read nothing, which takes less time.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(crate) options: Options,
    pub(crate) wanted: Arc<Wanted>,
    /// `None` for a model of texts.
    pub(crate) columns: Option<Arc<Columns>>,
    pub(crate) references: SeenReferences,
    /// The names of the last object and their meaning, because most objects of a batch have the same.
    last_layout: Option<(Record, Layout)>,
}

impl Reader {
    #[must_use]
    pub fn new(card: &Card, options: Options) -> Self {
        let references = match (options.references, &card.policy) {
            (References::Expected, Some(_)) => SeenReferences::required(),
            _ => SeenReferences::default(),
        };
        Self {
            wanted: Wanted::new(card.table.as_ref(), &options).into(),
            columns: card.table.as_ref().map(|table| Columns::new(table).into()),
            references,
            options,
            last_layout: None,
        }
    }

    /// Begins to read a file.
    ///
    /// # Errors
    /// If it cannot be opened, or its header does not fit the model and the options.
    pub fn open(self, source: &Source, format: Format) -> Result<Cases, Damage> {
        Cases::open(self, source, format)
    }

    /// Checks one row of named values, as a row of a file is checked. For a table model, the input of
    /// the case is a [`RequestBody::Table`] with the card's names, order and categories.
    ///
    /// JSON has types, so a string is never taken for a number, a boolean or a gap.
    ///
    /// `line` is whatever the caller counts its rows by. `given` is a reference that comes beside the
    /// row, which must then have the same or none.
    ///
    /// # Errors
    /// For the first fault of the names, the values or the reference.
    pub fn row(
        &mut self,
        line: u64,
        row: &NamedValues,
        given: Option<&str>,
    ) -> Result<Case, Refusal> {
        let (names, layout) = match self.last_layout.take() {
            Some((names, layout)) if names == row.names => (names, layout),
            _ => match self.wanted.layout(&row.names) {
                Ok(layout) => (row.names.clone(), layout),
                Err(cause) => return self.case(line, self.reference_in(row), Err(cause)),
            },
        };
        let reference = match (layout.reference, given) {
            (None, None) => self.wanted.check_no_reference_is_named(&names).map(|()| None),
            _ => layout.reference_of(&row.values).and_then(|own| references::merge(own, given)),
        };
        let input = self.input(&layout, &row.values, Notation::Json);
        let input = match &reference {
            // A frame that was read from a spreadsheet still has its row of sums.
            Ok(Some(reference)) if is_reference_of_total(reference, &row.values) => {
                input.and(Err(Cause::Total))
            }
            _ => input,
        };
        self.last_layout = Some((names, layout));
        self.case(line, reference, input)
    }

    /// Applies the rules for references to a case that has no named values, such as a text in a list.
    ///
    /// # Errors
    /// If the reference is blank or repeated, or is missing although the batch needs references.
    pub fn check_reference(&mut self, line: u64, reference: Option<&str>) -> Result<(), Cause> {
        self.references.check(line, reference)
    }

    /// An object of a file, which may also be a whole request.
    pub(crate) fn object(&mut self, line: u64, object: &str) -> Result<Case, Refusal> {
        let refusal = |cause| Refusal { line, reference: None, cause };
        let members = NamedValues::parse(object).map_err(refusal)?;
        let has = |name| members.get(name).is_some();
        if self.columns.is_some() {
            // A table may have a column named `task` or `row`, but none of its values is an object.
            if !has("task") || !members.has_object("row") {
                return self.row(line, &members, None);
            }
        } else if !has("task") || self.options.text_column.is_some() {
            let member = REQUEST_MEMBERS.into_iter().find(|name| has(name));
            if let (Some(member), None) = (member, &self.options.text_column) {
                let why = format!("the object has \"{member}\" as a request does, but no \"task\"");
                return self.case(line, self.reference_in(&members), Err(Cause::Request(why)));
            }
            return self.row(line, &members, None);
        }
        // A request's own reference counts whatever the model's columns and the options are.
        let named =
            self.wanted.reference_position(&members.names).map(|at| members.values.cell(at));
        let named = named.filter(|cell| cell.kind != Kind::Null);
        let cell = named.or_else(|| members.get("reference"));
        let reference = cell.map_or(Ok(None), references::read_exactly);
        let input = self.request(object, &members).map(Input::Request);
        self.case(line, reference, input)
    }

    fn request(&self, object: &str, members: &NamedValues) -> Result<RequestBody, Cause> {
        let own = self.wanted.reference_position(&members.names);
        let body = json::request(object, own.map(|at| members.names.cell(at).text))?;
        match (body, &self.columns) {
            (body, _) if body.task() == Task::Tensors => {
                Err(Cause::Request("give tensors as .npy files".to_owned()))
            }
            (RequestBody::Table { row }, Some(columns)) => {
                let row = NamedValues::from_iter(row.iter().map(|(name, it)| (name.as_str(), it)));
                let layout = self.wanted.layout(&row.names)?;
                if layout.reference.is_some_and(|at| !layout.inputs.contains(&at)) {
                    return Err(Cause::Request(
                        "a request has its reference beside its row".into(),
                    ));
                }
                Ok(RequestBody::Table { row: columns.row(&layout, &row.values, Notation::Json)? })
            }
            (body, _) => Ok(body),
        }
    }

    /// The reference of an object whose other names need not fit.
    fn reference_in(&self, row: &NamedValues) -> Result<Option<String>, Cause> {
        let position = self.wanted.reference_position(&row.names);
        position.map_or(Ok(None), |at| references::read(row.values.cell(at)))
    }

    pub(crate) fn input(
        &self,
        layout: &Layout,
        record: &Record,
        notation: Notation,
    ) -> Result<Input, Cause> {
        match &self.columns {
            Some(columns) => {
                let row = columns.row(layout, record, notation)?;
                Ok(Input::Request(RequestBody::Table { row }))
            }
            None => values::text(self.wanted.text_name(), record.cell(layout.inputs[0])),
        }
    }

    /// A refused row uses up its reference too, so that no other row is decided in its place.
    pub(crate) fn case(
        &mut self,
        line: u64,
        reference: Result<Option<String>, Cause>,
        input: Result<Input, Cause>,
    ) -> Result<Case, Refusal> {
        let (reference, checked) = match reference {
            Ok(reference) => {
                let checked = self.references.check(line, reference.as_deref());
                (reference.filter(|reference| !reference.trim().is_empty()), checked)
            }
            Err(cause) => (None, Err(cause)),
        };
        match input.and_then(|input| checked.map(|()| input)) {
            Ok(input) => Ok(Case { line, reference, input }),
            Err(cause) => Err(Refusal { line, reference, cause }),
        }
    }
}
