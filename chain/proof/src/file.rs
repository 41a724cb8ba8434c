//! The proof file: one JSON object whose members are all strings.
//!
//! Request and response are JSON inside a string. So a person can read them, and a tool that sorts keys
//! or rewrites numbers does not change their bytes. The file has no claim that a verifier does not check.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_primitives::codec::{Canonical, decode_within, encode};
use palisade_primitives::history::Checkpoint;
use palisade_primitives::statement::STATEMENT_VERSION;

use crate::exchange::LeafHalf;
use crate::failure::{Failure, ProofPart};
use crate::json::RawJson;
use crate::marks::is_hidden;
use crate::proof::{Disclosure, Proof, require};

/// Maximum length of a proof file: enough for the largest request and response, with their escapes.
pub const PROOF_BYTES_MAX: u64 = 256 << 20;

const SCHEMA: &str = "palisade.proof/1";
/// These characters change with a file's encoding or Unicode normal form, and where a run of spaces becomes
/// one, as in HTML. That tells such an accident from an edited text.
const CHARSET: &str = "\u{e9}  e\u{301}\u{1f512}";
/// The most that a forged length in a binary part can allocate.
const ALLOCATION_BYTES_MAX: usize = 1 << 20;
/// Enough for a row or a short text, whose part then need not grow while it is written.
const REQUEST_PART_BYTES_USUAL: usize = 2 << 10;

impl Proof {
    /// Reads a proof file, and checks that its parts match each other. Only [`crate::verify()`] shows
    /// that the job happened.
    ///
    /// # Errors
    /// [`Failure::Altered`], or the reason why the file cannot be read.
    pub fn parse(file: &[u8]) -> Result<Self, Failure> {
        let mut members = UnreadFileMembers::parse(file)?;
        let named = members.0.remove("checkpoint").and_then(|text| text.parse::<Checkpoint>().ok());
        let statement = members.binary("statement")?;
        let path = members.binary("path")?;
        let model = members.binary("model")?;
        let leaf = members.binary("leaf")?;
        let request = members.half(LeafHalf::REQUEST)?;
        let response = members.half(LeafHalf::RESPONSE)?;
        let has_half = request.is_some() || response.is_some();
        // An unknown member, or a request or response without its leaf, would be text in a proven file that no
        // hash covers.
        if !members.0.is_empty() || (has_half && leaf.is_none()) {
            return Err(Failure::Malformed);
        }
        let named = named.ok_or(Failure::Malformed)?;
        let statement = statement.ok_or(Failure::Malformed)?;
        let path = path.ok_or(Failure::Malformed)?;
        // Checked before decoding, which would report a true statement of a later layout as
        // altered.
        if statement.first().is_some_and(|version| *version > STATEMENT_VERSION) {
            return Err(Failure::UnknownVersion);
        }

        let mut proof = Self::new(
            decode(&statement, ProofPart::Statement)?,
            decode(&path, ProofPart::Statement)?,
        )?;
        // The path alone gives the checkpoint. The text is for readers, and must not tell them
        // another.
        require(proof.checkpoint() == named, ProofPart::Statement)?;
        if let Some(model) = model {
            proof = proof.with_model(decode(&model, ProofPart::Model)?)?;
        }
        let Some(leaf) = leaf else { return Ok(proof) };
        proof.with_disclosure(Disclosure {
            leaf: decode(&leaf, ProofPart::Leaf)?,
            request,
            response,
        })
    }

    /// Writes the proof file: [`Self::request_part`], and then [`Self::job_part`].
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        (self.request_part() + &self.job_part()).into_bytes()
    }

    /// The same file on one line, with its line feed.
    #[must_use]
    pub fn to_line(&self) -> String {
        let mut line = String::new();
        write_request_part(&mut line, self.disclosure(), FileLayout::Line);
        self.write_job_part(&mut line, FileLayout::Line);
        line
    }

    /// The beginning of the file, with all that differs between the requests of a job.
    #[must_use]
    pub fn request_part(&self) -> String {
        let mut file = String::with_capacity(REQUEST_PART_BYTES_USUAL);
        write_request_part(&mut file, self.disclosure(), FileLayout::Indented);
        file
    }

    /// The rest of the file, which whoever keeps many proofs of a job needs only once.
    #[must_use]
    pub fn job_part(&self) -> String {
        let mut file = String::new();
        self.write_job_part(&mut file, FileLayout::Indented);
        file
    }

    pub(crate) fn write_job_part(&self, file: &mut String, layout: FileLayout) {
        let mut members = MemberWriter { file, layout };
        members.text("checkpoint", &self.checkpoint().to_string());
        members.binary("statement", &encode(self.statement()));
        members.binary("path", &encode(self.path()));
        members.binary("model", &self.model().map(encode).unwrap_or_default());
        file.push_str(match layout {
            FileLayout::Indented => "\n}\n",
            FileLayout::Line => "}\n",
        });
    }
}

/// Where a file has line feeds.
#[derive(Clone, Copy)]
pub(crate) enum FileLayout {
    /// Each member has a line of its own.
    Indented,
    Line,
}

pub(crate) fn write_request_part(
    file: &mut String,
    disclosure: Option<&Disclosure>,
    layout: FileLayout,
) {
    file.extend(["{", layout.before_member(), "\"schema\": \"", SCHEMA, "\""]);
    let Some(Disclosure { leaf, request, response }) = disclosure else { return };
    let mut members = MemberWriter { file, layout };
    let mut is_fragile = false;
    for (half, data_name, bytes) in [
        (LeafHalf::REQUEST, "request_data", request),
        (LeafHalf::RESPONSE, "response_data", response),
    ] {
        if let Some((line, data)) = bytes.as_deref().map(|bytes| half.split(bytes)) {
            let written = members.text(half.name, line);
            is_fragile |= !written.is_ascii() || written.contains("  ");
            members.binary(data_name, data);
        }
    }
    // Only a file that such an accident could change needs the marker.
    if is_fragile {
        members.text("charset", CHARSET);
    }
    members.binary("leaf", &encode(leaf));
}

impl FileLayout {
    const fn before_member(self) -> &'static str {
        match self {
            Self::Indented => "\n  ",
            Self::Line => "",
        }
    }
}

impl Disclosure {
    /// Reads a [`Proof::request_part`] that has a leaf, without checking it against a job.
    pub(crate) fn parse(request_part: &[u8]) -> Option<Self> {
        let mut members = UnreadFileMembers::parse(&[request_part, b"}"].concat()).ok()?;
        let leaf = decode(&members.binary("leaf").ok()??, ProofPart::Leaf).ok()?;
        let request = members.half(LeafHalf::REQUEST).ok()?;
        let response = members.half(LeafHalf::RESPONSE).ok()?;
        members.0.is_empty().then_some(Self { leaf, request, response })
    }
}

/// Appends members to a file that has at least one.
struct MemberWriter<'a> {
    file: &'a mut String,
    layout: FileLayout,
}

impl MemberWriter<'_> {
    fn begin(&mut self, name: &str) {
        self.file.extend([",", self.layout.before_member(), "\"", name, "\": \""]);
    }

    /// Escapes invisible characters too, which an editor would hide or obey. Returns the text as written.
    fn text(&mut self, name: &str, text: &str) -> &str {
        self.begin(name);
        let file = &mut *self.file;
        let start = file.len();
        let is_plain = |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
        let mut rest = text;
        loop {
            let (plain, after) = rest.split_at(rest.bytes().take_while(is_plain).count());
            file.push_str(plain);
            let mut characters = after.chars();
            let Some(character) = characters.next() else { break };
            rest = characters.as_str();
            match character {
                '"' | '\\' => {
                    file.push('\\');
                    file.push(character);
                }
                _ if is_hidden(character) => {
                    let mut units = [0; 2];
                    let units = character.encode_utf16(&mut units);
                    file.extend(units.iter().map(|unit| format!("\\u{unit:04x}")));
                }
                _ => file.push(character),
            }
        }
        file.push('"');
        file.get(start..).unwrap_or_default()
    }

    fn binary(&mut self, name: &str, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.begin(name);
            BASE64_STANDARD.encode_string(bytes, self.file);
            self.file.push('"');
        }
    }
}

fn decode<T: Canonical>(bytes: &[u8], part: ProofPart) -> Result<T, Failure> {
    decode_within::<T, ALLOCATION_BYTES_MAX>(bytes).map_err(|_| Failure::Altered(part))
}

fn fits(bytes: &[u8], max: u64) -> bool {
    u64::try_from(bytes.len()).is_ok_and(|length| length <= max)
}

/// The members of a file that have not been read yet.
struct UnreadFileMembers(BTreeMap<String, String>);

impl UnreadFileMembers {
    fn parse(file: &[u8]) -> Result<Self, Failure> {
        let text = match file {
            _ if !fits(file, PROOF_BYTES_MAX) => return Err(Failure::NotAProof),
            [0xff, 0xfe, ..] => from_utf16(file, u16::from_le_bytes),
            [0xfe, 0xff, ..] => from_utf16(file, u16::from_be_bytes),
            _ => String::from_utf8_lossy(file),
        };
        let text = text.trim_matches(['\u{feff}', ' ', '\t', '\r', '\n']);
        let mut members =
            BTreeMap::from_iter(RawJson(text).object().ok_or_else(|| diagnose(text))?);
        match members.remove("schema").and_then(RawJson::string).unwrap_or_default().as_str() {
            SCHEMA => {}
            other if other.starts_with("palisade.proof/") => return Err(Failure::UnknownVersion),
            _ => return Err(Failure::NotAProof),
        }
        let strings = members.into_iter().map(|(name, value)| Some((name, value.string()?)));
        let mut members = Self(strings.collect::<Option<_>>().ok_or(Failure::Malformed)?);
        match members.0.remove("charset").as_deref() {
            None | Some(CHARSET) => Ok(members),
            Some(_) => Err(Failure::Reencoded),
        }
    }

    /// Removes a member, and decodes its base64 (RFC 4648, section 4, in its canonical form).
    fn binary(&mut self, name: &str) -> Result<Option<Vec<u8>>, Failure> {
        let bytes = self.0.remove(name).map(|text| BASE64_STANDARD.decode(text));
        bytes.transpose().map_err(|_| Failure::Malformed)
    }

    /// A half has one division into text and data, so no part of its JSON can hide in base64.
    fn half(&mut self, half: LeafHalf) -> Result<Option<Vec<u8>>, Failure> {
        let Some(line) = self.0.remove(half.name) else { return Ok(None) };
        let data = self.binary(&format!("{}_data", half.name))?;
        let bytes = [line.as_bytes(), data.as_deref().unwrap_or_default()].concat();
        let is_valid = fits(&bytes, half.bytes_max)
            && half.split(&bytes).0 == line
            && data.is_none_or(|data| !data.is_empty());
        is_valid.then_some(Some(bytes)).ok_or(Failure::Malformed)
    }
}

/// Windows PowerShell saves the output of a command as UTF-16.
fn from_utf16(file: &[u8], unit: fn([u8; 2]) -> u16) -> Cow<'static, str> {
    let characters = char::decode_utf16(file.as_chunks().0.iter().copied().map(unit));
    characters.map(|character| character.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// Says what has happened to a file that is no JSON object. All of these reasons are undecided.
fn diagnose(text: &str) -> Failure {
    let other =
        if text.contains("palisade.proof") { Failure::Malformed } else { Failure::NotAProof };
    match text.bytes().next() {
        None | Some(b'{') => {}
        Some(b'<') => return Failure::WebPage,
        Some(_) => return other,
    }
    let mut in_string = false;
    let mut is_escaped = false;
    for byte in text.bytes() {
        match byte {
            b'\r' | b'\n' if in_string => return Failure::Wrapped,
            b'}' if !in_string => return other,
            b'"' if !is_escaped => in_string = !in_string,
            _ => {}
        }
        is_escaped = in_string && byte == b'\\' && !is_escaped;
    }
    Failure::CutOff
}
