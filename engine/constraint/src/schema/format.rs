//! The values of `format`, as strings that both `jsonschema` and Pydantic accept.

/// The years 1000 to 9999, with 29 February in leap years only.
const DATE: &str = concat!(
    r"([1-9]\d{3}-((0[1-9]|1[0-2])-(0[1-9]|1\d|2[0-8])|(0[13-9]|1[0-2])-(29|30)|(0[13578]|1[02])-31)",
    r"|([1-9]\d(0[48]|[2468][048]|[13579][26])|([2468][048]|[13579][26])00)-02-29)",
);
const TIME: &str = r"([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,6})?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)";
const CLOCK_DURATION: &str = r"T(\d{1,4}H(\d{1,4}M(\d{1,4}S)?)?|\d{1,4}M(\d{1,4}S)?|\d{1,4}S)";
const DATE_DURATION: &str = r"(\d{1,4}Y(\d{1,4}M(\d{1,4}D)?)?|\d{1,4}M(\d{1,4}D)?|\d{1,4}D)";
const OCTET: &str = r"(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)";
/// Without `--`, which may start Punycode.
const LABELS: &str = r"[a-z\d]+([.-][a-z\d]+)*";
/// Avoids the reserved `arpa`, `invalid`, `local`, `localhost`, `onion` and `test` by their first letter.
const MAIL_TOP_LEVEL: &str = r"([a-z]{2,3}|[b-hjkmnp-su-z][a-z]{3,}|info)";
const PATH: &str = r"([\w.~!$&'()*+,;=:@/?-]|%[\dA-F]{2})*";

/// Formats that allow every string, or every number that is generated.
const UNRESTRICTED: [&str; 5] = ["binary", "double", "float", "password", "path"];

/// Regular expressions that a string must all match from start to end. `None` for an unknown format.
pub(super) fn expressions(format: &str) -> Option<Vec<String>> {
    let uuid = |version, variant| {
        format!(
            r"[\da-f]{{8}}-[\da-f]{{4}}-{version}[\da-f]{{3}}-{variant}[\da-f]{{3}}-[\da-f]{{12}}"
        )
    };
    Some(match format {
        "date" => vec![DATE.to_owned()],
        "time" => vec![TIME.to_owned()],
        "date-time" => vec![format!("{DATE}T{TIME}")],
        "duration" => {
            vec![format!(r"P({DATE_DURATION}({CLOCK_DURATION})?|{CLOCK_DURATION}|\d{{1,4}}W)")]
        }
        "uuid" => vec![uuid(r"[\da-f]", r"[\da-f]")],
        "uuid4" => vec![uuid("4", "[89ab]")],
        "ipv4" => vec![format!(r"{OCTET}(\.{OCTET}){{3}}")],
        "ipv6" => vec![r"[\da-f]{1,4}(:[\da-f]{1,4}){7}".to_owned()],
        "hostname" => vec![LABELS.to_owned(), "[!-~]{1,63}".to_owned()],
        "email" => vec![
            format!(r"[\w+-]+(\.[\w+-]+)*@{LABELS}\.{MAIL_TOP_LEVEL}"),
            r"[\w.+-]{1,40}@[\w.-]{1,32}".to_owned(),
        ],
        "uri" | "uri-reference" | "url" => {
            vec![format!(r"https?://({LABELS}\.)?[a-z]+(:\d{{1,4}})?(/{PATH}(#{PATH})?)?")]
        }
        _ if UNRESTRICTED.contains(&format) => Vec::new(),
        _ => return None,
    })
}
