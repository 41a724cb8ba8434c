//! Wraps a decoder in a `Loop`, so that one job reads a prompt and generates a whole answer. [`ports`] has
//! the inputs and outputs.
//!
//! ```text
//! text = prompt
//! repeat until a stop token or the limit:
//!     read the next piece of the text, which extends the cache of keys and values
//!     if the piece has positions that are scored:
//!         compute their logits
//!         if all of the text is read: choose a token that the constraint allows, and append it
//!         look up the log-probability of the token that follows each position
//! ```
//! After the prompt, each piece is the one token that was just chosen. The operators used here have the
//! same form in all operator sets from 11 on.

mod constraint;
mod export;
mod sampling;

use palisade_proof::{FuelTerm, InputAxis, ports};

pub(super) use self::export::{CACHE, wrap};
use self::values::{READ_AFTER, READ_BEFORE, READ_MAX, SCORED};
use super::graph::{BOOL, Builder, F32, Graph, I16, I64, Node, Port, U8, U16, int, subgraph};

/// The tokens of a prompt that are read at once: enough to amortise reading the weights, and few enough
/// for the activations to stay in the processor's cache.
pub(super) const PIECE_TOKENS: u32 = 128;
/// Takes the place of a token if the logits are not numbers or no token is allowed, and ends the answer.
const NO_TOKEN: i64 = -1;

/// What the loop gives a [`Decoder`], besides the piece in [`ports::INPUT_IDS`].
pub(super) mod values {
    /// i64 `[1]`: the most tokens that the job can read.
    pub(in crate::import) const READ_MAX: &str = "palisade/read_max";
    /// i64 `[1]`: the number of tokens before the piece, and up to its end.
    pub(in crate::import) const READ_BEFORE: &str = "palisade/read_before";
    pub(in crate::import) const READ_AFTER: &str = "palisade/read_after";
    /// The part of the hidden states that needs logits: `[1, positions, width]`.
    pub(in crate::import) const SCORED: &str = "palisade/scored";
}

/// The lengths on which the fuel of a job depends.
pub(super) mod axes {
    use super::InputAxis;

    pub(in crate::import) const PROMPT: InputAxis = InputAxis { input: 0, axis: 1 };
    pub(in crate::import) const LIMIT: InputAxis = InputAxis { input: 1, axis: 0 };
    pub(super) const STOP: InputAxis = InputAxis { input: 4, axis: 0 };
    pub(in crate::import) const SCORED: InputAxis = InputAxis { input: 5, axis: 0 };
    pub(super) const TOP: InputAxis = InputAxis { input: 5, axis: 1 };
    pub(super) const CLASSIFIED: InputAxis = InputAxis { input: 7, axis: 0 };
    pub(super) const STATES: InputAxis = InputAxis { input: 8, axis: 0 };
    pub(super) const CLASSES: InputAxis = InputAxis { input: 8, axis: 1 };
}

/// The keys or the values of one layer: `[1, heads, tokens, head_size]`.
pub(super) struct Cache {
    /// Its names before and after a piece is read.
    pub(super) past: String,
    pub(super) present: String,
    pub(super) element: i32,
    pub(super) heads: i64,
    pub(super) head_size: i64,
}

/// The nodes of a decoder. They may read the [`values`].
pub(super) struct Decoder {
    /// Runs once, before the loop.
    pub(super) setup: Vec<Node>,
    /// Reads a piece, and gives `hidden`, `[1, tokens, width]`, and the present caches.
    pub(super) body: Vec<Node>,
    pub(super) hidden: String,
    /// Turns [`SCORED`] into `logits`, `[.., positions, vocabulary]`.
    pub(super) head: Vec<Node>,
    pub(super) logits: String,
    pub(super) caches: Vec<Cache>,
    pub(super) piece_tokens: u32,
}

/// The element types of what each step may extend: the text, and the three outputs with scores.
const RECORDS: [i32; 4] = [I64, F32, I64, F32];

/// Values that are computed once, before the loop.
struct Job {
    /// i64 `[1]`: the first position that needs logits.
    first_scored: String,
    /// i64 `[1]`: the number of alternatives for each position; at least the model's own choice.
    top: String,
    /// The tokens that end the answer.
    stop: String,
    /// The [`RECORDS`] without rows.
    empty: [String; 4],
}

/// Adds the nodes of the main graph to the builder, and returns its inputs and outputs.
pub(super) fn generate(builder: &mut Builder, mut decoder: Decoder) -> (Vec<Port>, Vec<Port>) {
    let [zero, one, end] = [0, 1, i64::MAX].map(|value| builder.ints(&[value]));
    let prompt = builder.reshape(ports::PROMPT, &[-1]);
    let [length, limit] = [&prompt, ports::RANDOM].map(|list| builder.apply("Shape", &[list]));
    // Nothing follows the last token, so it is never read.
    let last = builder.apply("Sub", &[&length, &one]);
    builder.node("Add", &[&last, &limit], &[READ_MAX], &[]);
    let job = job(builder, &last);
    builder.extend(std::mem::take(&mut decoder.setup));

    let has_work = builder.apply("Less", &[&job.first_scored, READ_MAX]);
    let mut inputs = vec![String::new(), builder.reshape(&has_work, &[]), prompt];
    inputs.extend(job.empty[1..].iter().cloned().chain([zero, constraint::start(builder)]));
    for Cache { element, heads, head_size, .. } in &decoder.caches {
        inputs.push(builder.constant(*element, &[1, *heads, 0, *head_size], Vec::new()));
    }
    let text = builder.fresh_name();
    let unused: Vec<String> = (0..decoder.caches.len() + 2).map(|_| builder.fresh_name()).collect();
    let outputs =
        [vec![&text, ports::LOGPROBS, ports::TOP_TOKENS, ports::TOP_LOGPROBS], names(&unused)];
    let body = nested(builder, "step", |builder| step(builder, decoder, &job));
    builder.node("Loop", &names(&inputs), &outputs.concat(), &[subgraph("body", body)]);
    builder.node("Slice", &[&text, &length, &end], &[ports::TOKENS], &[]);

    let inputs = vec![
        Port::new(ports::PROMPT, I64, &[Some(1), None]),
        Port::new(ports::RANDOM, F32, &[None]),
        Port::new(ports::TEMPERATURE, F32, &[Some(1)]),
        Port::new(ports::TOP_P, F32, &[Some(1)]),
        Port::new(ports::STOP, I64, &[None]),
        Port::new(ports::SCORING, U8, &[None, None]),
        Port::new(ports::TOP_K, I64, &[Some(1)]),
        Port::new(ports::TOKEN_CLASSES, U16, &[None]),
        Port::new(ports::TRANSITIONS, I16, &[None, None]),
    ];
    let outputs = vec![
        Port::new(ports::TOKENS, I64, &[None]),
        Port::new(ports::LOGPROBS, F32, &[None]),
        Port::new(ports::TOP_TOKENS, I64, &[None, None]),
        Port::new(ports::TOP_LOGPROBS, F32, &[None, None]),
    ];
    (inputs, outputs)
}

/// The fuel for lists that do not depend on the model: the stop tokens, the constraint, and the scores,
/// which each step copies.
pub(super) fn fuel_of_lists() -> impl Iterator<Item = FuelTerm> {
    use axes::{CLASSES, CLASSIFIED, LIMIT, PROMPT, SCORED, STATES, STOP, TOP};
    [
        (16, &[STOP, LIMIT][..]),
        (8, &[STOP, PROMPT]),
        (150, &[TOP, LIMIT]),
        (150, &[TOP, SCORED]),
        (1, &[TOP, LIMIT, LIMIT]),
        (2, &[TOP, SCORED, LIMIT]),
        (1, &[TOP, SCORED, SCORED]),
        (150, &[SCORED]),
        (1, &[LIMIT, LIMIT]),
        (3, &[SCORED, LIMIT]),
        (2, &[SCORED, SCORED]),
        (30_000, &[LIMIT]),
        (8, &[CLASSIFIED]),
        (16, &[CLASSIFIED, LIMIT]),
        (16, &[CLASSES, LIMIT]),
        (4, &[STATES, CLASSES]),
    ]
    .into_iter()
    .map(|(coefficient, axes)| FuelTerm { coefficient, axes: axes.to_vec() })
}

/// `last` is the position of the prompt's last token.
fn job(builder: &mut Builder, last: &str) -> Job {
    let [zero, one, no_token] = [0, 1, NO_TOKEN].map(|value| builder.ints(&[value]));
    let shape = builder.apply("Shape", &[ports::SCORING]);
    let [scored, top] = [&zero, &one].map(|axis| builder.apply("Gather", &[&shape, axis]));
    // This is `last − scored`, but traps unless a token precedes the scored ones.
    let (last, back) = (builder.reshape(last, &[]), builder.scalar(-1));
    let backwards = builder.apply("Range", &[&last, &back, &back]);
    let first_scored = builder.apply("Gather", &[&backwards, &scored]);
    let top = select(builder, "Greater", &top, &one);
    let table = concat(builder, &zero, &top);
    let empty =
        [(I64, &zero), (F32, &zero), (I64, &table), (F32, &table)].map(|(element, shape)| {
            let floats = builder.apply("ConstantOfShape", &[shape]);
            builder.cast(&floats, element)
        });
    Job { first_scored, top, stop: concat(builder, ports::STOP, &no_token), empty }
}

/// The body of the loop. Its states are the [`RECORDS`], the number of tokens read, the state of the
/// constraint, and the caches.
fn step(builder: &mut Builder, decoder: Decoder, job: &Job) -> (Vec<Port>, Vec<Port>) {
    let Decoder { body, hidden, head, logits, caches, piece_tokens, .. } = decoder;
    let records = RECORDS.map(|_| builder.fresh_name());
    let text = &records[0];
    next_piece(builder, text, piece_tokens);
    builder.extend(body);

    let is_scored = builder.apply("Less", &[&job.first_scored, READ_AFTER]);
    let scores = |builder: &mut Builder| {
        let first = select(builder, "Greater", &job.first_scored, READ_BEFORE);
        // Counted from the end, because some exports give only the last position.
        let start = builder.apply("Sub", &[&first, READ_AFTER]);
        let [end, axis] = [i64::MAX, 1].map(|value| builder.ints(&[value]));
        builder.node("Slice", &[&hidden, &start, &end, &axis], &[SCORED], &[]);
        builder.extend(head);
        let logits = builder.apply_with("Flatten", &[&logits], &[int("axis", -1)]);
        let logits = builder.cast(&logits, F32);
        score(builder, &logits, text, &first, job)
    };
    let added = branch(builder, &is_scored, RECORDS, scores, |_| job.empty.clone());
    let extended = [0, 1, 2, 3].map(|at| concat(builder, &records[at], &added[at]));

    let flag = |name: &str| Port::new(name, BOOL, &[]);
    let mut inputs = vec![Port::new(&builder.fresh_name(), I64, &[]), flag(&builder.fresh_name())];
    let mut outputs = vec![flag(&continues(builder, &added[0], &job.stop))];
    let mut state = |before: &str, after: &str, element| {
        inputs.push(Port::shapeless(before, element));
        outputs.push(Port::shapeless(after, element));
    };
    (0..RECORDS.len()).for_each(|at| state(&records[at], &extended[at], RECORDS[at]));
    state(READ_BEFORE, READ_AFTER, I64);
    state(constraint::STATE, &constraint::advance(builder, &added[0]), I64);
    caches.iter().for_each(|cache| state(&cache.past, &cache.present, cache.element));
    (inputs, outputs)
}

/// Computes [`ports::INPUT_IDS`] and [`READ_AFTER`]. Only the first piece of a prompt is short, so the
/// scored positions are in as few pieces as possible.
fn next_piece(builder: &mut Builder, text: &str, piece_tokens: u32) {
    let most = builder.ints(&[piece_tokens.into()]);
    let length = builder.apply("Shape", &[text]);
    let minus_unread = builder.apply("Sub", &[READ_BEFORE, &length]);
    let missing = builder.apply("Mod", &[&minus_unread, &most]);
    let count = builder.apply("Sub", &[&most, &missing]);
    let end = builder.apply("Add", &[READ_BEFORE, &count]);
    let end = select(builder, "Less", &end, READ_MAX);
    builder.node("Identity", &[&end], &[READ_AFTER], &[]);
    let piece = builder.apply("Slice", &[text, READ_BEFORE, READ_AFTER]);
    builder.node("Flatten", &[&piece], &[ports::INPUT_IDS], &[int("axis", 0)]);
}

/// What a step adds to the [`RECORDS`]. `logits` has a row for each position from `first` on.
fn score(builder: &mut Builder, logits: &str, text: &str, first: &str, job: &Job) -> [String; 4] {
    let one = builder.ints(&[1]);
    let logprobs = builder.apply("LogSoftmax", &[logits]);
    let length = builder.apply("Shape", &[text]);
    let is_at_end = builder.apply("Equal", &[&length, READ_AFTER]);
    let choose = |builder: &mut Builder| [new_token(builder, logits, &logprobs)];
    let [token] = branch(builder, &is_at_end, [I64], choose, |_| [job.empty[0].clone()]);

    let [start, end] = [first, READ_AFTER].map(|position| builder.apply("Add", &[position, &one]));
    let given = builder.apply("Slice", &[text, &start, &end]);
    let following = concat(builder, &given, &token);
    let following = builder.reshape(&following, &[-1, 1]);
    let found = builder.apply_with("GatherElements", &[&logprobs, &following], &[int("axis", 1)]);
    let [top_logprobs, top_tokens] = top_k(builder, &logprobs, &job.top);
    [token, builder.reshape(&found, &[-1]), top_tokens, top_logprobs]
}

/// The token after the last row of `logits`, or [`NO_TOKEN`]: i64 `[1]`.
fn new_token(builder: &mut Builder, logits: &str, logprobs: &str) -> String {
    let prompt_length = builder.apply("Size", &[ports::PROMPT]);
    let number = builder.apply("Sub", &[READ_AFTER, &prompt_length]);
    let random = builder.apply("Gather", &[ports::RANDOM, &number]);
    let last = builder.pick(logits, 0, -1);
    let allowed = constraint::mask(builder, &last);
    let token = sampling::choose(builder, &allowed, &random);
    // One logit that is NaN or +∞ makes all log-probabilities of its row NaN.
    let column = builder.pick(logprobs, 1, 0);
    let any = builder.pick(&column, 0, -1);
    let is_broken = builder.apply("IsNaN", &[&any]);
    let chosen = builder.apply("Gather", &[&allowed, &token]);
    let is_forbidden = builder.apply("IsInf", &[&chosen]);
    let fails = builder.apply("Or", &[&is_broken, &is_forbidden]);
    let no_token = builder.scalar(NO_TOKEN);
    builder.apply("Where", &[&fails, &no_token, &token])
}

/// Whether another step follows. `token` has one element, or none within the prompt.
fn continues(builder: &mut Builder, token: &str, stop: &str) -> String {
    let column = builder.apply("Flatten", &[token]);
    let matches = builder.apply("Equal", &[&column, stop]);
    let matches = builder.cast(&matches, F32);
    let count = builder.apply_with("ReduceSum", &[&matches], &[int("keepdims", 0)]);
    let zero = builder.float(0.0);
    let is_open = builder.apply("Equal", &[&count, &zero]);
    let is_short = builder.apply("Less", &[READ_AFTER, READ_MAX]);
    let both = builder.apply("And", &[&is_open, &is_short]);
    builder.reshape(&both, &[])
}

/// A subgraph of the nodes that `make` adds. It returns the subgraph's inputs and outputs.
fn nested(
    builder: &mut Builder,
    name: &str,
    make: impl FnOnce(&mut Builder) -> (Vec<Port>, Vec<Port>),
) -> Graph {
    let outer = builder.take_nodes();
    let (input, output) = make(builder);
    let node = builder.take_nodes();
    builder.extend(outer);
    Graph { node, name: name.to_owned(), input, output, ..Graph::default() }
}

/// An `If` whose outputs have these element types.
fn branch<const N: usize>(
    builder: &mut Builder,
    condition: &str,
    elements: [i32; N],
    then: impl FnOnce(&mut Builder) -> [String; N],
    otherwise: impl FnOnce(&mut Builder) -> [String; N],
) -> [String; N] {
    // ONNX does not let a branch return a value of the graph around it.
    let ports = |values: [String; N], builder: &mut Builder| {
        let copies = values.map(|value| builder.apply("Identity", &[&value]));
        let ports =
            copies.iter().zip(elements).map(|(name, element)| Port::shapeless(name, element));
        (Vec::new(), ports.collect())
    };
    let then = nested(builder, "then", |builder| ports(then(builder), builder));
    let otherwise = nested(builder, "else", |builder| ports(otherwise(builder), builder));
    let outputs = elements.map(|_| builder.fresh_name());
    let branches = [subgraph("then_branch", then), subgraph("else_branch", otherwise)];
    builder.node("If", &[condition], &names(&outputs), &branches);
    outputs
}

/// `left` if the comparison holds, else `right`. `Min` and `Max` take no integers in operator set 11.
fn select(builder: &mut Builder, comparison: &str, left: &str, right: &str) -> String {
    let holds = builder.apply(comparison, &[left, right]);
    builder.apply("Where", &[&holds, left, right])
}

fn concat(builder: &mut Builder, first: &str, second: &str) -> String {
    builder.apply_with("Concat", &[first, second], &[int("axis", 0)])
}

/// The largest elements along the last axis, in order, and their indices.
fn top_k(builder: &mut Builder, values: &str, count: &str) -> [String; 2] {
    let outputs = [builder.fresh_name(), builder.fresh_name()];
    builder.node("TopK", &[values, count], &names(&outputs), &[]);
    outputs
}

fn names(values: &[String]) -> Vec<&str> {
    values.iter().map(String::as_str).collect()
}
