//! The ways in which a request states a [`Format`]: OpenAI's `response_format`, and vLLM's fields.

use palisade_requests::{Format, Json};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::shared::error::{HttpRefusal, Result};

/// A constraint with the parameter that it comes from.
type StatedConstraint = (&'static str, Format);

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ResponseFormat {
    r#type: ResponseFormatType,
    json_schema: Option<JsonSchemaFormat>,
}

#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ResponseFormatType {
    #[default]
    Text,
    JsonObject,
    JsonSchema,
}

/// The schema is always enforced. The model does not read it, so the prompt should say what is wanted.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct JsonSchemaFormat {
    #[schema(value_type = Object)]
    schema: Json,
    #[serde(rename = "name")]
    _name: Option<String>,
    #[serde(rename = "description")]
    _description: Option<String>,
    #[serde(rename = "strict")]
    _strict: Option<bool>,
}

/// vLLM's constraints, of which a request can have one.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StructuredOutputs {
    /// The answer is exactly one of these strings.
    pub(super) choice: Option<Vec<String>>,
    /// The whole answer matches this regular expression.
    pub(super) regex: Option<String>,
    /// A JSON schema, or a string that contains one.
    #[schema(value_type = Option<Value>)]
    pub(super) json: Option<Json>,
    /// The answer is any JSON object.
    pub(super) json_object: Option<bool>,
}

/// The one constraint of a request. `guided` has the fields that older versions of vLLM use.
pub(super) fn constraint(
    format: ResponseFormat,
    structured: StructuredOutputs,
    guided: StructuredOutputs,
) -> Result<Option<StatedConstraint>> {
    let json_object = (structured.json_object == Some(true)).then_some(Format::JsonObject);
    let forms = [
        ("response_format", format.constraint()?),
        ("structured_outputs.choice", structured.choice.map(Format::Choices)),
        ("structured_outputs.regex", structured.regex.map(Format::Regex)),
        ("structured_outputs.json", structured.json.map(Format::JsonSchema)),
        ("structured_outputs.json_object", json_object),
        ("guided_choice", guided.choice.map(Format::Choices)),
        ("guided_regex", guided.regex.map(Format::Regex)),
        ("guided_json", guided.json.map(Format::JsonSchema)),
    ];
    let mut stated = forms.into_iter().filter_map(|(param, constraint)| Some((param, constraint?)));
    match (stated.next(), stated.next()) {
        (Some((first, _)), Some((second, _))) => Err(HttpRefusal::invalid(
            second,
            format!("cannot be combined with {first}; omit one of them"),
        )),
        (Some((param, Format::JsonSchema(Json::String(text)))), _) => {
            Ok(Some((param, Format::JsonSchema(parse_schema(param, &text)?))))
        }
        (only, _) => Ok(only),
    }
}

fn parse_schema(param: &str, text: &str) -> Result<Json> {
    // The limits on a body do not count the values inside a string.
    const BYTES_MAX: usize = 16 << 10;
    if text.len() > BYTES_MAX {
        let why = format!("as a string it can have {BYTES_MAX} bytes; send it as an object");
        return Err(HttpRefusal::invalid(param, why));
    }
    serde_json::from_str(text)
        .map_err(|error| HttpRefusal::invalid(param, format!("must be a JSON schema: {error}")))
}

impl ResponseFormat {
    fn constraint(self) -> Result<Option<Format>> {
        self.r#type
            .constraint("response_format.json_schema", self.json_schema.map(|one| one.schema))
    }
}

impl ResponseFormatType {
    /// `param` is the field that has the schema.
    pub(super) fn constraint(&self, param: &str, schema: Option<Json>) -> Result<Option<Format>> {
        match (self, schema) {
            (Self::Text, None) => Ok(None),
            (Self::JsonObject, None) => Ok(Some(Format::JsonObject)),
            (Self::JsonSchema, Some(schema)) => Ok(Some(Format::JsonSchema(schema))),
            _ => {
                let why = "is required with the type json_schema, and not allowed with other types";
                Err(HttpRefusal::invalid(param, why))
            }
        }
    }
}
