//! [`ProofContent`]: the model, request and response of a proof, ready to be shown.

use std::collections::BTreeSet;

use palisade_primitives::statement::{OUTCOMES_WITH_OUTPUT, Statement};
use serde::Serialize;

use crate::decision::ReportedDecision;
use crate::exchange::DisclosedExchange;
use crate::failure::Failure;
use crate::headline;
use crate::json::RawJson;
use crate::marks::{Mark, TextPiece, escape, is_hidden_or_accent};
use crate::origin::ClaimedOrigin;
use crate::proof::Proof;
use crate::provenance::has_independent_listing;
use crate::report::notices;
use crate::rows::{RowLayout, ShownRow, ShownRows, is_shortened};
use crate::tensor::Integer;
use crate::verify::{Expected, ExpectedModel};

notices! {
    /// A fact that limits what a true proof shows. An honest, complete proof has none, and
    /// any but that of a test chain makes a proof inconclusive.
    Warning {
        LocalChain = "local_chain",
            "This is a test chain. Its keys are public, so anybody can make such a proof.";
        EarlierCheckpoint = "earlier_checkpoint",
            "One of your checkpoints ends before this job, so only the later ones confirm it.";
        SendersSource = "senders_source",
            "The checkpoint came from the sender's own site, which can show any history. Check \
             the proof at the site of another member.";
        UnconfirmedModel = "unconfirmed_model",
            "You have not said which model you expect. Anybody can give any name to a model that \
             always gives this answer.";
        RequestWithheld = "request_withheld",
            "The request is withheld. You cannot see what was asked, or which answers were \
             allowed.";
        ResponseWithheld = "response_withheld",
            "The response is withheld. You cannot see whether the model answered.";
        Sampled = "sampled",
            "The answer was drawn at random, with a seed that the sender chose. Another seed can \
             give another answer.";
        TokenIds = "token_ids",
            "The sender gave the model token ids instead of a text. The proof does not show \
             which text they stand for.";
        ShortenedInput = "shortened_input", "The model did not get all of the input.";
        ShortenedAnswer = "shortened_answer",
            "A stop text or a limit ended the answer before the model did.";
        DictatedAnswer = "dictated_answer",
            "The sender's format left the model no choice in the answer, or in a part of it.";
        PatternedAnswer = "patterned_answer",
            "The answer had to fit a pattern of the sender, which can spell out any text. Read it \
             in the sender's settings.";
    }
}

impl Warning {
    /// Those that say that the sender's settings have shaped an answer.
    pub const OF_SETTINGS: [Self; 6] = [
        Self::Sampled,
        Self::TokenIds,
        Self::ShortenedInput,
        Self::ShortenedAnswer,
        Self::DictatedAnswer,
        Self::PatternedAnswer,
    ];

    /// The warnings that every verifier gives about this request and its response, whatever chain,
    /// checkpoints and model it expects. A client shows them with the answer.
    ///
    /// Both must be bytes that the engine has read or written. `request` is `None` if it is withheld.
    #[must_use]
    pub fn of_exchange(request: Option<&[u8]>, response: &[u8]) -> Vec<Self> {
        // A row is read whole and its answer is no text, so the many of a batch need no parsing.
        let is_row = response.starts_with(br#"{"type":"table","#);
        let exchange = (!is_row).then(|| DisclosedExchange::without_tensors(request, response));
        let withheld = request.is_none().then_some(Self::RequestWithheld);
        withheld.into_iter().chain(exchange.iter().flat_map(warnings_of_answer)).collect()
    }

    /// The few words that name it in a headline. `None` if it leaves a proof conclusive.
    #[must_use]
    pub const fn reservation(self) -> Option<&'static str> {
        Some(match self {
            Self::LocalChain => return None,
            Self::EarlierCheckpoint => "one checkpoint too early",
            Self::SendersSource => "checked only at the sender's site",
            Self::UnconfirmedModel => "model unconfirmed",
            Self::RequestWithheld => "request withheld",
            Self::ResponseWithheld => "response withheld",
            Self::Sampled => "random sampling",
            Self::TokenIds => "given token ids",
            Self::ShortenedInput => "input shortened",
            Self::ShortenedAnswer => "answer cut short",
            Self::DictatedAnswer => "answer set by the sender's format",
            Self::PatternedAnswer => "answer shaped by the sender's pattern",
        })
    }
}

notices! {
    /// How much of a request the recipient's own texts and tensors are.
    Comparison {
        Whole = "whole", "Your input is exactly what the model got.";
        Part = "part",
            "The model got your input unchanged, but it also got more, or got it in another role \
             or order. Read the whole request.";
    }
}

/// What a model was asked and has answered, according to a proof. Outside a proven report it says nothing
/// of chain, time or members, so somebody who runs the model again can show it without a checkpoint.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct ProofContent {
    pub model: ReportedModel,
    /// Whether the response is disclosed, and is not an error.
    #[serde(skip)]
    pub has_answer: bool,
    /// The headline after its date, such as `bank.example asked the model “x”, which answered:`.
    #[serde(skip)]
    pub summary: String,
    /// The answer that completes the headline.
    pub quote: Vec<TextPiece>,
    /// The start of the sender's reference, for a line above the headline.
    pub reference: Vec<TextPiece>,
    /// `None` unless the model has a policy.
    pub decision: Option<ReportedDecision>,
    pub warnings: Vec<Warning>,
    /// The marks outside the details that the reader should be told of.
    pub marks: BTreeSet<Mark>,
    pub comparison: Option<Comparison>,
    #[serde(flatten)]
    pub rows: ShownRows,
}

/// The model that ran.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedModel {
    pub root: String,
    /// Whether it is the model that the recipient expects, or its listing is confirmed.
    pub confirmed: bool,
    pub listing: Option<ReportedListing>,
    /// What the model calls itself.
    pub name: Option<String>,
    /// Whether the expected model has this name too. Otherwise the name is only somebody's word.
    pub name_confirmed: bool,
    pub claimed_origin: Option<ClaimedOrigin>,
}

/// The name that a member has bound to the model, and by which the job asked for it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedListing {
    /// Such as `audit.example/toxic-bert`.
    pub name: String,
    /// When it was listed, in milliseconds since 1970, UTC.
    pub time_ms: Integer,
    /// Whether the recipient expects this very name, or the client is another member than the lister.
    pub confirmed: bool,
}

impl ReportedListing {
    fn of(statement: &Statement, expected: &Expected) -> Option<Self> {
        let listing = statement.listing.as_ref()?;
        let is_expected = matches!(expected.model, Some(ExpectedModel::Listing(_)));
        Some(Self {
            name: listing.name.to_string(),
            time_ms: listing.time_ms.0.into(),
            confirmed: is_expected || has_independent_listing(statement),
        })
    }
}

impl ProofContent {
    /// The content of a proof that may be forged.
    ///
    /// # Errors
    /// The first difference from what the recipient expects.
    pub fn unverified(proof: &Proof, expected: &Expected) -> Result<Self, Failure> {
        Self::new(proof, expected, None)
    }

    /// With `recorded`, the content names the client and the listing, and needs a trusted history.
    pub(crate) fn new(
        proof: &Proof,
        expected: &Expected,
        recorded: Option<&Statement>,
    ) -> Result<Self, Failure> {
        let exchange = DisclosedExchange::of(proof);
        expected.check(proof, &exchange)?;
        let decision = ReportedDecision::of(&exchange);
        let layout = RowLayout::of(&exchange, expected, decision.as_ref())?;
        let root = proof.statement().model_root;
        let listing = recorded.and_then(|statement| ReportedListing::of(statement, expected));
        let model = ReportedModel {
            root: root.to_string(),
            confirmed: expected.model.is_some() || listing.as_ref().is_some_and(|it| it.confirmed),
            listing,
            name: proof.model().map(|model| escape(&model.name)),
            name_confirmed: expected.model.as_ref().and_then(ExpectedModel::root) == Some(root),
            claimed_origin: proof
                .model()
                .and_then(|model| ClaimedOrigin::of(model.origin.as_ref()?)),
        };
        let warnings = warnings(proof, &model, &exchange);
        let client = recorded.and_then(|statement| statement.client_name.as_ref());
        let (summary, quote) =
            headline::summary(client, &model, &exchange, decision.as_ref(), &warnings);
        let reference = headline::reference(&exchange);
        let RowLayout { rows, comparison } = layout;
        let visible = [&rows.question, &rows.answer, &rows.settings].into_iter().flatten();
        let marks = visible.flat_map(notable_marks).collect();
        let has_answer = exchange.answer.is_present();
        Ok(Self {
            model,
            has_answer,
            summary,
            quote,
            reference,
            decision,
            warnings,
            marks,
            comparison,
            rows,
        })
    }
}

/// People type and paste all kinds of white space and formatting, so these are only drawn. But no honest
/// sender needs them in an allowed answer, and formatting makes a reference that of another case.
fn notable_marks(row: &ShownRow) -> impl Iterator<Item = Mark> {
    let is_choice = row.member.starts_with("/choices/");
    let is_notable = move |piece: &TextPiece, mark: Mark| match mark {
        Mark::Space => is_choice,
        Mark::Formatting => is_choice || row.member == "/reference",
        // Many tokenizers remove accents, and the joiners of emoji and of Persian.
        Mark::Removed => {
            !(piece.marks.contains(&Mark::Formatting)
                || piece.text.chars().all(is_hidden_or_accent))
        }
        _ => true,
    };
    row.text.iter().flat_map(move |piece| {
        piece.marks.iter().copied().filter(move |mark| is_notable(piece, *mark))
    })
}

fn warnings(
    proof: &Proof,
    model: &ReportedModel,
    exchange: &DisclosedExchange<'_>,
) -> Vec<Warning> {
    let has_responses = OUTCOMES_WITH_OUTPUT.contains(&proof.statement().outcome.as_str());
    let of_proof = applying([
        (Warning::UnconfirmedModel, !model.confirmed),
        (Warning::RequestWithheld, has_responses && proof.request().is_none()),
        (Warning::ResponseWithheld, has_responses && proof.response().is_none()),
    ]);
    of_proof.chain(warnings_of_answer(exchange)).collect()
}

fn warnings_of_answer(exchange: &DisclosedExchange<'_>) -> impl Iterator<Item = Warning> + use<> {
    let DisclosedExchange { request, answer, .. } = exchange;
    let differs = |value: RawJson<'_>, usual| value.is_present() && !value.is(usual);
    let has_token_ids =
        request.get("prompt/tokens").is_present() || differs(answer.get("model_task"), "tensors");
    let is_cut_short = differs(answer.get("end"), "complete") && !exchange.is_scoring();
    applying([
        (Warning::Sampled, !request.get("sampling").is_empty()),
        (Warning::TokenIds, has_token_ids),
        (Warning::ShortenedInput, is_shortened(exchange)),
        (Warning::ShortenedAnswer, is_cut_short),
        (Warning::DictatedAnswer, exchange.is_dictated()),
        (Warning::PatternedAnswer, answer.is_present() && exchange.is_patterned()),
    ])
}

fn applying<const N: usize>(all: [(Warning, bool); N]) -> impl Iterator<Item = Warning> {
    all.into_iter().filter_map(|(warning, applies)| applies.then_some(warning))
}
