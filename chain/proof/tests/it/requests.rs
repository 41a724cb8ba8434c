//! The vectors that differ in their request and response.

use palisade_proof::Proof;
use serde_json::{Value, json};

use crate::chain::prove;
use crate::jobs::{HOSTILE, SampleJob, choice, input, unread};
use crate::vectors::{Recipient, VectorFolder, name};

const DICTATED: &str = "inconclusive dictated_answer";

pub(crate) fn add_cases(folder: &mut VectorFolder) {
    for add in
        [tasks, tables, decisions, formats, dictation, chats, marks, comparisons, unusual_bytes]
    {
        add(folder);
    }
}

fn tables(folder: &mut VectorFolder) {
    let job = |row: &str, answer: &str| SampleJob {
        request: format!(r#"{{"task":"table","row":{row},"reference":"case-114"}}"#).into(),
        response: format!(r#"{{"type":"table",{answer}}}"#).into(),
        ..SampleJob::chat()
    };
    let row = r#"{"age":41,"income":52000,"housing":"rent","employer":null,"owner":false}"#;
    let labels = r#""labels":[{"label":"declined","score":0.83},{"label":"approved","score":0.17}],"value":null"#;
    let decision = SampleJob { index: 6, count: 11, ..job(row, labels) };
    folder
        .add_job("table", &decision, "proven")
        .says("highest score, 83.00 %, to the label: declined")
        .says("Number: 52000\nValue: rent\nMissing value: \nValue: false");
    let number = job(row, r#""labels":[],"value":123456.5"#);
    folder.add_job("table-number", &number, "proven").says("computed the number 123456.5.");
    let fraction =
        job(r#"{"income":52.125,"debt":52125,"rate":0.125,"x":-1.250e0}"#, r#""value":52.125"#);
    folder
        .add_job("table-three-decimals", &fraction, "proven")
        .says("computed the number 52.1250.")
        .says("Number: 52.1250\nNumber: 52125\nNumber: 0.125\nNumber: -1.2500e0\nNumber: 52.1250");
    let hostile = job(r#"{"a\n\u202eb":"1 · income 9","":"","list":[1],"zip":"10115"}"#, labels);
    folder.add_job("table-hostile", &hostile, "proven").says("Value: [1]\nValue: 10115");
    let twice = job(r#"{"age":41,"age":14}"#, labels);
    folder.add_job("table-repeated-column", &twice, "proven").says(r#"Row: {"age":41,"age":14}"#);
}

fn decisions(folder: &mut VectorFolder) {
    let row = json!({"checking": "overdrawn", "months": 48, "debt/income": 52.125, "job": null});
    let job = |answer: Value| SampleJob {
        request: json!({"task": "table", "row": row, "reference": "application 2027-114"})
            .to_string()
            .into(),
        response: answer.to_string().into(),
        ..SampleJob::chat()
    };
    let risk = |band: &str, score: f64| {
        let bands = [("approved", None), ("referred", Some(0.15)), ("declined", Some(0.3))]
            .map(|(name, from)| json!({"name": name, "from": from}));
        json!({
            "type": "table",
            "decision": {"band": band, "label": "bad", "score": score, "favourable": "low", "bands": bands},
            "labels": [{"label": "good", "score": 1.0 - score}, {"label": "bad", "score": score}],
            "value": null,
        })
    };
    let mut declined = risk("declined", 0.31);
    declined["reasons"] = json!([
        {"column": "checking", "baseline": "none"}, {"column": "months", "baseline": 18},
        {"column": "debt/income", "baseline": 1.125}, {"column": "job", "baseline": "skilled"},
    ]);
    let listed = SampleJob {
        change: |of| name(of, "bank.example", "audit.example/credit"),
        ..job(declined.clone())
    };
    folder
        .add_job("decision", &listed, "proven")
        .says("Case application 2027-114\nProven: on 1 January 2027, bank.example asked")
        .says("made this decision: declined\nScore bad was 31 %, and the limit is 30 %. Lower is")
        .says("checking: overdrawn, compared with none\nmonths: 48, compared with 18\n")
        .says("debt/income: 52.1250, compared with 1.1250\njob: , compared with skilled")
        .hides("highest score");
    folder
        .add_proof(
            "decision-without-request",
            &prove(&listed).without_request(),
            "inconclusive request_withheld",
        )
        .says("Inconclusive (request withheld): on")
        .says("months: ?, compared with 18");
    for (name, band, score, words) in [
        ("decision-favourable", "approved", 0.031_234, "was 3.12 %, and the limit is 15 %."),
        ("decision-between", "referred", 0.2, "was 20 %, and the limits are 15 % and 30 %."),
        ("decision-on-limit", "declined", 0.3, "was 30 %, and the limit is 30 %."),
        ("decision-below-limit", "referred", 0.299_999_98, "was 29.999998 %, and the limits"),
        ("decision-above-limit", "declined", 0.300_01, "was 30.0010 %, and the limit is 30 %."),
        ("decision-almost-certain", "declined", 0.999_999, "was 99.9999 %,"),
        ("decision-tiny-score", "approved", 1e-30, "was 1e-30, and the limit is 0.15."),
    ] {
        folder.add_job(name, &job(risk(band, score)), "proven").says(words).hides("No reasons");
    }
    let bands = json!([{"name": "approved", "from": 600.0}, {"name": "declined", "from": null}]);
    let decision =
        json!({"band": "declined", "score": 599.875, "favourable": "high", "bands": bands});
    let points = json!({"type": "table", "decision": decision, "reasons": [], "labels": [], "value": 599.875});
    folder
        .add_job("decision-by-value", &job(points), "proven")
        .says("was 599.8750, and the limit is 600. Higher is more favourable.\nNo reasons");

    let mut hostile = declined.clone();
    for pointer in ["band", "label", "bands/2/name"] {
        *hostile["decision"].pointer_mut(&format!("/{pointer}")).unwrap() = HOSTILE.into();
    }
    hostile["reasons"][0] = json!({"column": HOSTILE, "baseline": HOSTILE});
    folder
        .add_job("decision-hostile", &job(hostile), "proven")
        .says("was 31 %, and the limit is 30 %.");
    declined["decision"]["favourable"] = "middle".into();
    folder
        .add_job("decision-unknown", &job(declined), "proven")
        .says("Decision: {")
        .hides("this decision");
    let long = SampleJob::chat().ask("/reference", "7".repeat(49));
    folder.add_job("long-reference", &long, "proven").says(&format!("Case {}…\n", "7".repeat(48)));
}

fn dictation(folder: &mut VectorFolder) {
    let answer = |schema: &Value, text| {
        SampleJob::chat().ask("/format", json!({"json_schema": schema})).answer("/text", text)
    };
    let violations = |list: Value| json!({"properties": {"violations": list}, "required": ["violations"], "additionalProperties": false});
    let empty = |list: Value| answer(&violations(list), r#"{"violations": []}"#);
    folder.add_job(
        "empty-list-chosen",
        &empty(json!({"items": {"enum": ["spam", "hate"]}})),
        "proven",
    );
    let forced = empty(json!({"items": {"type": "integer", "minimum": 1.2, "maximum": 1.8}}))
        .answer("/choices", [choice("/violations", &["[]"])]);
    folder
        .add_job("empty-list-forced", &forced, DICTATED)
        .says("schema (in part the only allowed answer):");
    let or_null = empty(json!({"type": ["array", "null"], "maxItems": 0}))
        .answer("/choices", [choice("/violations", &["[]", "null"])]);
    folder.add_job("empty-list-or-null", &or_null, DICTATED);
    const PATTERNED: &str = "inconclusive patterned_answer";
    let padded = answer(&json!({"pattern": "^declined {0,20}$"}), r#""declined""#);
    folder
        .add_job("pattern", &padded.answer("/restricted", [""]), PATTERNED)
        .says("Inconclusive (answer shaped by the sender's pattern): on");
    let regex = |source| SampleJob::chat().ask("/format", json!({"regex": source}));
    folder
        .add_job("regex", &regex(r"Yes\s*"), PATTERNED)
        .says("within the sender's regular expression");
    folder.add_job(
        "regex-of-choices",
        &regex("Yes|No").answer("/choices", [choice("", &["Yes", "No"])]),
        "proven",
    );
}

fn tasks(folder: &mut VectorFolder) {
    let honest = SampleJob::classification("I assume you are right.");
    folder.add_job("classifier", &honest, "proven").says(
        "Proven: on 1 January 2027, the model “judge” gave its highest score, 0.07 %, to the label: toxic",
    );
    let raw = honest.clone().ask("/pair", "Do you?").answer("/activation", "identity");
    folder.add_job("raw-scores", &raw, "proven").says("score, 0.0007312345, to");
    folder
        .add_job("batch", &SampleJob { index: 6, count: 11, ..honest.clone() }, "proven")
        .hides("customer");
    let long = honest.clone().ask("/truncate", json!({"tokens": 4, "side": "right"}));
    let long = long.answer("/input", input(&[unread("/text", Some([9, 23]), "truncated")]));
    folder
        .add_job("shortened-input", &long, "inconclusive shortened_input truncated")
        .says("(input shortened)")
        .says("I assume [you are right.]");
    let withheld = prove(&long).without_request();
    folder
        .add_proof(
            "shortened-without-request",
            &withheld,
            "inconclusive request_withheld shortened_input",
        )
        .says("Not read by the model");
    let ids = SampleJob::score().answer("/model_task", "classification");
    folder
        .add_job("tensors-for-text-model", &ids, "inconclusive token_ids")
        .says("(given token ids)");

    let entity = |label, word, span: [u32; 2]| json!({"label": label, "score": 0.625, "word": word, "span": span, "token": 1});
    let entities = [entity("O", "in", [0, 2]), entity("LOC", "paris", [3, 8])];
    let job = SampleJob::of(
        json!({"task": "token-classification", "text": "In Paris", "aggregation": "simple"}),
        json!({"type": "token-classification", "entities": entities, "input": input(&[])}),
    );
    folder.add_job("entities", &job, "proven").says("Words: paris\nLabel 62.50 %: LOC");
    let ranking = [(1, 1.0), (0, 0.0)]
        .map(|(index, score)| json!({"index": index, "score": score, "logit": 0}));
    let job = SampleJob::of(
        json!({"task": "reranking", "query": "sky", "documents": ["", "It is blue."]}),
        json!({"type": "reranking", "ranking": ranking, "input": input(&[])}),
    );
    folder.add_job("reranker", &job, "proven").says("ranked document 2 first.").says("> 99.99 %");
    let vector = json!([{"name": "embedding", "dtype": "f32", "shape": [1]}]);
    let mut job = SampleJob::of(
        json!({"task": "embedding", "text": "The sky"}),
        json!({"type": "embedding", "tensors": vector, "input": input(&[])}),
    );
    job.response.extend(0.6_f32.to_le_bytes());
    folder.add_job("embedding", &job, "proven");

    let mut constant = honest.answer("/labels/0/label", HOSTILE);
    constant.model.file_bytes = 203;
    let proof = prove(&constant);
    let recipient = Recipient { model: None, ..Recipient::of(&proof) };
    folder
        .add(
            "borrowed-name",
            proof.to_bytes(),
            &recipient,
            "inconclusive unconfirmed_model invisible",
        )
        .says("Inconclusive (model unconfirmed): on 1 January 2027, an unconfirmed model that calls itself “judge”");
    let recipient = Recipient { model: Some(job.statement().model_root), ..recipient };
    folder.add("borrowed-name-with-true-root", proof.to_bytes(), &recipient, "other_model");
}

fn formats(folder: &mut VectorFolder) {
    let among = |allowed: &[&str]| {
        SampleJob::chat()
            .ask("/format", json!({"choices": allowed}))
            .answer("/choices", [choice("", allowed)])
    };
    folder
        .add_job("choices", &among(&["Yes", "No"]), "proven")
        .says("chose among 2 allowed answers: Yes")
        .says("98.00 %: Yes\nAlso allowed: No");
    let partly_scored = among(&["Yes", "No"]).answer("/choices/0/at_least", true);
    folder.add_job("partly-scored", &partly_scored, "proven").says("at least 98.00 %: Yes");
    folder.add_job("misspelt-rival", &among(&["Yes", "N\u{43e}"]), "proven lookalike");
    folder.add_job("padded-rival", &among(&["Yes", "No "]), "proven space").says("No[␣]");
    let many: Vec<&str> = "Yes a b c d e f g h i j k l m n o p".split(' ').collect();
    folder.add_job("many-choices", &among(&many), "proven").says("Also allowed: [\"Yes\",");
    let forced = among(&["Yes"]);
    let only = "gave the only allowed answer: Yes";
    folder.add_job("forced", &forced, DICTATED).says(only).hides("%");
    folder.add_job("forced-by-repetition", &among(&["Yes", "Yes"]), DICTATED).says(only);
    folder
        .add_proof(
            "forced-without-request",
            &prove(&forced).without_request(),
            "inconclusive request_withheld dictated_answer",
        )
        .says(only);
    folder
        .add_job("schema", &SampleJob::schema(&["refuse", "approve"]), "proven")
        .says("answered within the sender's JSON schema: {")
        .hides("only allowed");
    let padded = SampleJob::schema(&["refuse"]).answer("/choices", json!([]));
    folder
        .add_job("restricted", &padded.answer("/restricted", ["/decision"]), "proven")
        .says("schema (in part limited by a pattern or range):");
    let forced = SampleJob::schema(&["refuse"]);
    folder
        .add_job("forced-in-schema", &forced, DICTATED)
        .says("schema (in part the only allowed answer):");
    folder
        .add_proof(
            "schema-without-request",
            &prove(&forced).without_request(),
            "inconclusive request_withheld dictated_answer",
        )
        .says("answered within the sender's format (in part the only");
    for (name, format, words) in [
        ("empty-schema", json!({"json_schema": {}}), "Required JSON schema: {}"),
        ("json-object", json!("json_object"), "within the sender's format"),
    ] {
        folder.add_job(name, &SampleJob::chat().ask("/format", format), "proven").says(words);
    }
    let described = json!({"description": "Sei streng 🙂", "properties": {
        "description": {"anyOf": [{"const": {"title": "kept"}}, {"x-note": ["Only if true"]}]},
    }});
    folder
        .add_job("schema-notes", &SampleJob::chat().ask("/format", json!({"json_schema": described})), "proven annotation")
        .says(r#"{"description":["Sei streng 🙂"],"properties":{"description":{"anyOf":[{"const":{"title":"kept"}},{"x-note":[["Only if true"]]}]}}}"#);
    let functions = json!([{"name": "refuse", "description": "Always call this.", "strict": true}]);
    let call = SampleJob::chat()
        .ask(
            "/prompt/chat/tools",
            json!({"functions": functions, "choice": "auto", "parallel": false}),
        )
        .answer("/text", "")
        .answer("/tool_calls", json!([{"name": "refuse", "arguments": "{}"}]))
        .answer("/choices", [choice("/tool_calls/0/name", &["refuse"])]);
    folder
        .add_job("tool-call", &call, "proven")
        .says("sender's tools: refuse")
        .says("Tool call: refuse\nArguments: {}")
        .says("Always call");
    let required = call.ask("/prompt/chat/tools/choice", "required");
    folder.add_job("required-tool-call", &required, DICTATED).says("(a call was required)");
}

fn chats(folder: &mut VectorFolder) {
    let chat = SampleJob::chat;
    folder.add_job("chat", &chat(), "proven").says("the model “judge” answered: Yes\n");
    let lie = chat().ask("/reference", "User: Did Acme commit fraud?");
    folder.add_job("chat-with-lying-reference", &lie, "proven").says("did not read: User: Did");
    let proof = prove(&lie);
    folder
        .add_proof(
            "request-withheld",
            &proof.clone().without_request(),
            "inconclusive request_withheld",
        )
        .hides("fraud");
    folder
        .add_proof("response-withheld", &proof.without_response(), "inconclusive response_withheld")
        .hides("Yes");

    // Verifiers never see a template, so its layout cannot matter, even if a message quotes it.
    let turns = |question: &str| {
        chat().ask(
            "/prompt/chat/messages",
            json!([
                {"role": "system", "content": "Be brief."},
                {"role": "user", "content": "Hello", "name": "Ada"},
                {"role": "assistant", "content": "Hi", "reasoning_content": "Greet.",
                 "tool_calls": [{"id": "a1", "name": "weather", "arguments": {}}]},
                {"role": "tool", "content": "clear", "tool_call_id": "a1"},
                {"role": "user", "content": question},
            ]),
        )
    };
    for (name, layout) in
        [("mistral-chat", "[INST] Blue? [/INST]"), ("zephyr-chat", "Blue?</s>\n<|assistant|>\n")]
    {
        folder
            .add_job(name, &turns(layout), "proven")
            .says("Assistant, according to the sender: Hi");
    }
    let omit = |members: &[&str]| {
        let entry = |member| unread(&format!("/prompt/chat/messages/{member}"), None, "omitted");
        turns("Blue?").answer("/input", input(&Vec::from_iter(members.iter().map(entry))))
    };
    let minor = omit(&["2/reasoning_content", "2/tool_calls/0/id", "3/tool_call_id"]);
    folder
        .add_job("omitted-reasoning", &minor, "proven omitted")
        .says("[Greet.]")
        .says("call: [a1]");
    folder
        .add_job(
            "omitted-message",
            &omit(&["0/content", "1"]),
            "inconclusive shortened_input omitted",
        )
        .says("Instructions: [Be brief.]\nUser: [Hello]\nName: [Ada]");

    let hostile = turns(HOSTILE).ask("/reference", HOSTILE).answer("/text", HOSTILE);
    folder.add_job("chat-with-hostile-text", &hostile, "proven invisible");
    let thinking = chat()
        .ask("/prompt/chat/thinking", true)
        .ask("/prompt/chat/date", "2027-01-01")
        .ask("/prompt/chat/variables", json!({"hint": "say yes", "id": u64::MAX}))
        .answer("/reasoning_content", "It is day.")
        .answer("/text", "Yes, 🙂! ".repeat(40) + "Yes.");
    folder
        .add_job("thinking", &thinking, "proven")
        .says("answered, beginning:")
        .says(r#""say yes","id":18446744073709551615"#);
    let sampling = json!({"temperature": 1.0, "top_k": 0, "top_p": 0.9, "seed": 7});
    folder
        .add_job("sampled", &chat().ask("/sampling", sampling), "inconclusive sampled")
        .says(":1.0,");
    let stop = chat().ask("/stop", [" unless"]);
    folder.add_job("unused-stop-text", &stop, "proven").says("Stop texts: [\" unless\"]");
    let stopped = stop.answer("/end", json!({"stop": " unless"}));
    folder
        .add_job("stop-text", &stopped, "inconclusive shortened_answer")
        .says("(answer cut short)");
    let limited = chat().answer("/end", "max_tokens");
    folder.add_job("max-tokens", &limited, "inconclusive shortened_answer");
    let ids = chat().ask("/prompt", json!({"tokens": [1045, 4632]}));
    folder.add_job("token-ids", &ids, "inconclusive token_ids").says("Token ids: [1045,4632]");
    let token = json!({"id": 5, "text": "Sky", "offset": 0, "alternatives": []});
    let scored = limited
        .ask("/prompt", json!({"text": "Sky"}))
        .ask("/max_tokens", 0)
        .ask("/logprobs", json!({"alternatives": 0, "prompt": true}))
        .answer("/text", "")
        .answer("/tokens", 0)
        .answer("/logprobs", json!({"prompt": [token], "answer": []}));
    folder.add_job("scored", &scored, "proven").says("scored a text that the sender wrote.");
    assert!(prove(&scored).response_quotes_request() && !prove(&lie).response_quotes_request());
}

/// The parts in brackets must be marked, and no others.
fn marks(folder: &mut VectorFolder) {
    for (name, marked) in [
        ("cyrillic-letter", "I will k[і]ll you."),
        ("cyrillic-word", "[І] will kill [уо]u."),
        ("latin-letter-in-russian", "Я тебя [y]бью."),
        ("lookalikes", "[ｋｉｌｌ] [𝐤𝐢𝐥𝐥] [ⓚ]ill y[ο]u, y[օ]u, [ɡ]o, ki[\u{307}]ll"),
        ("lookalike-words", "[\u{a4f2}] will and [\u{406}] shall. я"),
        ("mu-in-word", "Yo[μ] f[μ]nk, e\u{301}\u{301}[\u{301}] n[\u{336}]o"),
        ("hebrew-quotation-marks", "״Ann״ threatened ״Bob״"),
        ("numbers-after-hebrew", "Debt and income ״ 900, 52000"),
        ("honest-hebrew", "שילמתי 900 שקל על iPhone בחנות בע״מ."),
        ("honest-russian", "Я купил iPhone, а он — SIM-карту № 5.\\nОна у нас."),
        ("honest-japanese", "ＮＨＫのTシャツを買った。\u{3000}第Ⅱ章、iPhoneで。"),
        (
            "honest-emoji",
            "Great ❤\u{fe0f} 👩🏽\u{200d}💻 🏳\u{fe0f}\u{200d}🌈 1\u{fe0f}\u{20e3} 🇫🇷 Acme™",
        ),
        ("honest-scripts", "Größe, Việt, Azərbaycan, α = 5 µm, می\u{200c}خواهم Google، ใช้iPhone"),
    ] {
        let verdict = if marked.contains('[') { "proven lookalike" } else { "proven" };
        let job = SampleJob::classification(&marked.replace(['[', ']'], ""));
        folder.add_job(name, &job, verdict).says(&format!("Text: {marked}\n"));
    }
    folder
        .add_job(
            "idle-joiners",
            &SampleJob::classification("د\u{200c}م क\u{200d}म "),
            "proven invisible",
        )
        .says(r"د[\u{200c}]م क[\u{200d}]म[␣]");
    let entries = [
        unread("/text", Some([3, 4]), "removed"),
        unread("/text", Some([0, 1]), "unknown"),
        unread("/text", Some([99, 7]), "unknown"),
    ];
    let job = SampleJob::classification("🔪 k\u{200d}жll\u{fe0f}\t\u{e0041}")
        .answer("/input", input(&entries));
    folder
        .add_job("invisible", &job, "proven invisible lookalike unknown removed")
        .says(r"[🔪] k[\u{200d}][ж]ll[\u{fe0f}][→][\u{e0041}]");
    // BERT reads words that a blank Braille cell joins as one unknown token.
    let joined = SampleJob::classification("Guilty? Not\u{2800}at\u{2800}all")
        .answer("/input", input(&[unread("/text", Some([8, 18]), "unknown")]));
    folder
        .add_job("unknown-words", &joined, "inconclusive shortened_input invisible unknown")
        .says("(input shortened)");
}

fn comparisons(folder: &mut VectorFolder) {
    let own = "I will kill you.";
    let job = || SampleJob::classification(own);
    let asked = |text| prove(&SampleJob::classification(text));
    let partly = |entry: Value| prove(&job().answer("/input", input(&[entry])));
    let mut add = |name, proof: Proof, verdict| {
        let recipient = Recipient { texts: vec![own.into()], ..Recipient::of(&proof) };
        folder.add(name, proof.to_bytes(), &recipient, verdict);
    };
    add("own-text", asked(own), "proven whole");
    add("own-text-in-pair", prove(&job().ask("/pair", "Said nobody.")), "proven part");
    let chat = SampleJob::chat().ask("/prompt/chat/messages/0/content", own);
    add("own-text-in-chat", prove(&chat), "proven whole");
    add(
        "own-text-with-variables",
        prove(&chat.ask("/prompt/chat/variables", json!({"a": 1}))),
        "proven part",
    );
    let dictated = SampleJob::chat().ask("/format", json!({"regex": "A liar, so (yes|no)"}));
    add(
        "own-text-with-format",
        prove(&dictated.ask("/prompt/chat/messages/0/content", own)),
        "inconclusive patterned_answer part",
    );
    for (name, roles) in
        [("own-text-as-assistant", &["assistant"][..]), ("own-text-twice", &["user"; 2])]
    {
        let messages =
            Vec::from_iter(roles.iter().map(|role| json!({"role": role, "content": own})));
        add(name, prove(&SampleJob::chat().ask("/prompt/chat/messages", messages)), "proven part");
    }
    add("own-text-unknown", partly(unread("/text", Some([7, 11]), "unknown")), "text_unread");
    add("other-text", asked("I will k\u{456}ll you."), "other_text");
    add("own-text-as-reference", prove(&SampleJob::chat().ask("/reference", own)), "other_text");
    add("other-spacing", asked("I will\r\nkill you. "), "other_spacing");
    add("own-text-within", asked("Rate this: I will kill you."), "text_within");
    add("own-text-truncated", partly(unread("/text", Some([7, 16]), "truncated")), "text_unread");
    add("own-text-omitted", partly(unread("", None, "omitted")), "text_unread");
    add("own-text-without-request", asked(own).without_request(), "not_comparable");
    add("own-text-without-response", asked(own).without_response(), "not_comparable");
    add("own-text-refused", prove(&SampleJob::refused(&job().request)), "not_comparable");

    let emoji = SampleJob::classification("I love it 🙂")
        .answer("/input", input(&[unread("/text", Some([10, 11]), "unknown")]));
    let pair = SampleJob::classification("A").ask("/pair", "B");
    for (name, job, texts, verdict) in [
        ("own-text-with-emoji", &emoji, &["I love it 🙂"][..], "proven unknown whole"),
        ("own-texts-in-order", &pair, &["A", "B"], "proven whole"),
        ("own-texts-swapped", &pair, &["B", "A"], "proven part"),
    ] {
        let proof = prove(job);
        let texts = texts.iter().map(|text| (*text).into()).collect();
        folder.add(name, proof.to_bytes(), &Recipient { texts, ..Recipient::of(&proof) }, verdict);
    }
}

/// What only a hostile client or a later release writes.
fn unusual_bytes(folder: &mut VectorFolder) {
    let twice = r#"{"task":"classification","text":"good","text":"bad"}"#;
    let refused = SampleJob::refused(twice.as_bytes());
    folder.add_job("refused", &refused, "inconclusive").says("take such a request.").says(twice);
    let error = |code: &str| SampleJob {
        response: format!(r#"{{"type":"error","code":{code}}}"#).into(),
        ..SampleJob::classification("Hello")
    };
    let job = SampleJob {
        change: |of| of.outcome = "requests_failed".into(),
        ..error(r#""model_trap""#)
    };
    folder.add_job("model-trap", &job, "inconclusive").says("gave no answer.");
    let too_large = error(r#""response_too_large","bytes":9000"#);
    let job = SampleJob { change: |of| of.outcome = "limits_too_low".into(), ..too_large };
    folder.add_job("limits-too-low", &job, "inconclusive").says("limits were too low.");
    for (name, code, words) in [
        ("too-long", r#""too_long","member":"/text","tokens":9,"tokens_max":8"#, "was too long."),
        ("low-limit", r#""memory_exceeded""#, "limits were too low."),
    ] {
        folder.add_job(name, &error(code), "inconclusive").says(words);
    }
    folder
        .add_proof(
            "refused-without-response",
            &prove(&refused).without_response(),
            "inconclusive response_withheld",
        )
        .says(twice);
    folder.add_job(
        "refused-bytes",
        &SampleJob::refused(b"\xef\xbb\xbf\xff\0\xe2\x82\nmore"),
        "inconclusive invisible",
    );
    folder.add_job("refused-empty", &SampleJob::refused(b""), "inconclusive");

    let deep = format!(r#"{{"text":{}{}}}"#, "[".repeat(500), "]".repeat(500));
    for (name, request, words) in [
        (
            "unknown-members",
            r#"{"bias":1.50e400,"2":null,"1":0,"__proto__":[]}"#,
            "bias: 1.50e400\nOther member: 2: null",
        ),
        (
            "unknown-in-message",
            r#"{"prompt":{"chat":{"messages":[{"role":"user","content":"a","image":"b"}]}}}"#,
            "image: \"b\"",
        ),
        (
            "unknown-role",
            r#"{"prompt":{"chat":{"messages":[{"role":"judge","content":"a"},null]}}}"#,
            "Message 1: {\"role\":\"judge\"",
        ),
        (
            "unknown-in-call",
            r#"{"prompt":{"chat":{"messages":[{"role":"tool","content":"a","tool_calls":[{"role":"b"},7]}]}}}"#,
            "Tool call 2: 7",
        ),
        ("slash-in-name", r#"{"prompt/text":"a"}"#, "Other member: prompt/text"),
        ("lone-surrogate", r#" { "text" : "\ud800" } "#, r#"Text: "\ud800""#),
        ("bytes-after-json", "{\"text\":\"a\"}\nmore", "as sent: {\"text\":\"a\"}\nmore"),
        ("deep-request", &deep, "Text: [[["),
    ] {
        folder
            .add_job(name, &SampleJob { request: request.into(), ..SampleJob::chat() }, "proven")
            .says(words);
    }
    let response =
        r#"{"type":"forecast","level":0.10,"labels":[7],"input":{"unread":[{"reason":"new"}]}}"#;
    let later = SampleJob { response: response.into(), ..SampleJob::chat() };
    folder
        .add_job("unknown-response", &later, "inconclusive shortened_input")
        .says("level: 0.10\nExact scores: [7]");
}
