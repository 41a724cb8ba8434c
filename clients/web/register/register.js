// The register: a gateway's records, for people without a terminal.
//
// References, decisions and the names of models and columns are other people's text. They become text nodes, through
// `foreign`, `showReference` or `quoted`. A reference never enters an address, the title or the browser's history.
//
// The verifier's script is loaded first, and provides what this file uses without defining it.
/* global TYPED_SPACE, box, button, counted, element, escaped, grouped, hint, piecesOf, quoted, showPieces, viewProof */

const PAGE_RECORDS = 50;
/** The chart of a longer period has a stack for each month. */
const DAILY_STACKS_MAX = 93;
/** A period can be typed in that has thousands of months. */
const MONTHLY_STACKS_MAX = 240;
/** More than a cell can show. The record's own view has the whole text. */
const LINE_CHARACTERS_MAX = 80;
const FILE_NAME_CHARACTERS_MAX = 60;
const DAY_MS = 86_400_000;
const TOKEN_KEY = "palisade-token";

const byId = (id) => document.getElementById(id);

// 1. The gateway

/** The token, with the name and the rights that the gateway gives it. Null while nobody is signed in. */
let session = null;

/** A failure, in words for the officer. `status` is that of the gateway's response, if there was one. */
class Problem extends Error {
  constructor(message, status = null) {
    super(message);
    this.status = status;
  }
}

const UNKNOWN_TOKEN = "This token is not valid, or was revoked. Ask the person who runs this server for a new one.";

/** The response of a route, if it has succeeded. Paths are relative, so that a proxy can put the gateway under a prefix. */
async function request(path, { method = "GET", body, signal, token = session.token } = {}) {
  const headers = { Authorization: `Bearer ${token}`, ...(body && { "Content-Type": "application/json" }) };
  const settings = { method, headers, body: body && JSON.stringify(body), signal, cache: "no-store", redirect: "error" };
  const response = await fetch(path, settings).catch(() => {
    signal?.throwIfAborted();
    throw new Problem("The server did not answer. Check your connection, and try again.");
  });
  if (response.ok) return response;
  if (response.status === 401) throw new Problem(UNKNOWN_TOKEN, response.status);
  const refusal = await response.json().catch(() => null);
  throw new Problem(`The server could not do this: ${refusal?.error?.message ?? `error ${response.status}`}`, response.status);
}

const get = async (path, settings) => (await request(path, settings)).json();
const post = (path, body, signal) => get(path, { method: "POST", body, signal });

/** Makes a handler of something that the officer does. It removes the last message, and shows its own failure. */
function action(work) {
  return async (event) => {
    if (event?.type === "submit") event.preventDefault();
    byId("problem").replaceChildren();
    byId("notice").replaceChildren();
    try {
      await work(event);
    } catch (error) {
      if (error.name === "AbortError") return;
      if (error.status === 401) signOut();
      byId("problem").textContent = error.message;
      scrollTo(0, 0);
    }
  };
}

const loads = new Map();

/** Fills a part of the page. A later load of that part cancels this one, so no late answer is shown under another heading. */
async function load(id, fill) {
  loads.get(id)?.abort();
  const controller = new AbortController();
  loads.set(id, controller);
  byId(id).ariaBusy = "true";
  try {
    await fill(controller.signal);
  } catch (error) {
    if (!controller.signal.aborted) byId(id).hidden = true;
    throw error;
  } finally {
    if (loads.get(id) === controller) byId(id).ariaBusy = "false";
  }
}

// 2. Days. A day is written 2027-03-31, and is one of UTC, as in an audit.

const dayOf = (time) => new Date(time).toISOString().slice(0, 10);
const inUtc = (parts) => (time) => new Date(time).toLocaleString("en-GB", { timeZone: "UTC", ...parts });
const longDay = inUtc({ day: "numeric", month: "long", year: "numeric" });
const longMonth = inUtc({ month: "long", year: "numeric" });
const shortTime = (time) => `${longDay(time).replace(/(?<=[A-Z][a-z]{2})[a-z]+/, "")}, ${time.slice(11, 16)}`;

/** The period of the month that has this day, or of one that is some months later. */
function monthOf(day, monthsLater = 0) {
  const date = new Date(day);
  const year = date.getUTCFullYear();
  const month = date.getUTCMonth() + monthsLater;
  return { from: dayOf(Date.UTC(year, month, 1)), to: dayOf(Date.UTC(year, month + 1, 0)) };
}

function describePeriod({ from, to }) {
  if (!from) return to ? `until ${longDay(to)}` : "all dates";
  if (!to) return `since ${longDay(from)}`;
  if (from === to) return longDay(from);
  const month = monthOf(from);
  return month.from === from && month.to === to ? longMonth(from) : `${longDay(from)} to ${longDay(to)}`;
}

/** The days of a period, or its months if it is long. */
function divide({ from, to }) {
  const days = (Date.parse(to) - Date.parse(from)) / DAY_MS + 1;
  if (days <= DAILY_STACKS_MAX) {
    const dates = Array.from({ length: days }, (_, at) => dayOf(Date.parse(from) + at * DAY_MS));
    return { unit: "day", periods: dates.map((day) => ({ from: day, to: day })) };
  }
  const months = Array.from({ length: MONTHLY_STACKS_MAX }, (_, at) => monthOf(to, -at));
  return { unit: "month", periods: months.filter((month) => month.to >= from).reverse() };
}

// 3. Totals and their chart

/** The member's name, the days with records, and the models and decisions that occur. */
let overview = null;

const number = (count) => grouped(String(count));
const total = (counts) => counts.reduce((sum, count) => sum + count, 0);

function shortened(text) {
  const points = [...text];
  return points.length > LINE_CHARACTERS_MAX ? `${points.slice(0, LINE_CHARACTERS_MAX).join("")}…` : text;
}

const showLine = (pieces, kind = "") => element("bdi", { class: `foreign ${kind}`, translate: "no" }, showPieces(pieces));

/** Somebody else's words in one line, with the verifier's marks for what is invisible or looks like something else. */
const foreign = (text, kind) => showLine(piecesOf(shortened(text).replaceAll("\n", "↵")), kind);

/** What could not be typed back as it is drawn: the several spaces that share a sign, and text that looks like a sign or a code. */
const AMBIGUOUS = new RegExp(`${TYPED_SPACE.source}|[↵␣]|\\\\(?=u\\{)`, "gu");

/** The pieces of a reference. No two references are written alike, and `readingsOf` leads back to it. */
function spell(reference) {
  const coded = reference.replace(AMBIGUOUS, (point) => `\\u{${point.codePointAt(0).toString(16)}}`);
  const withEdges = coded.replace(/^ +|(?<! ) +$/g, (spaces) => "␣".repeat(spaces.length));
  return piecesOf(withEdges.replaceAll("\n", "↵"));
}

const showReference = (reference) => showLine(spell(shortened(reference)));

/** The escapes of this page, with the marks of direction that are copied along, and those of an audit's report or a CSV file. */
const NOTATIONS = [/\\u\{([\da-f]{1,6})\}|[↵␣\u200e\u200f\u2067\u2069]/gi, /\\u\{([\da-fA-F]{1,6})\}|\\[\\nrt0]|␣/g];
const ESCAPES = { "↵": "\n", "␣": " ", "\\\\": "\\", "\\n": "\n", "\\r": "\r", "\\t": "\t", "\\0": "\0" };
const CODE_POINT_MAX = 0x10ffff;

function decodeEscape(escape, digits) {
  if (digits === undefined) return ESCAPES[escape] ?? "";
  const code = parseInt(digits, 16);
  const isCharacter = code <= CODE_POINT_MAX && !/\p{Surrogate}/u.test(String.fromCodePoint(code));
  return isCharacter ? String.fromCodePoint(code) : escape;
}

/** The references that a typed text can stand for, beginning with itself. */
const readingsOf = (text) => [text, ...NOTATIONS.map((notation) => text.replace(notation, decodeEscape))];

/** A decision's colour follows from its place in the model's policy, and never from its name. */
function toneOf(decision) {
  const band = overview.decisions.find(({ name }) => name === decision);
  if (!band) return "neutral";
  if (band.rank === 0) return "favourable";
  return band.rank === band.ranks - 1 ? "unfavourable" : "between";
}

/** The sums of several of the gateway's counts: each decision, the least favourable first, and then all other records. */
function partsOf(allCounts) {
  const decisions = new Map(overview.decisions.map(({ name }) => [name, 0]).reverse());
  for (const [name, count] of allCounts.flatMap((counts) => Object.entries(counts.decisions))) {
    decisions.set(name, (decisions.get(name) ?? 0) + count);
  }
  const sumOf = (member) => total(allCounts.map((counts) => counts[member] ?? 0));
  const parts = [
    ...Array.from(decisions, ([decision, count]) => ({ count, decision, tone: toneOf(decision) })),
    { count: sumOf("answers"), words: "answered without a decision", tone: "neutral" },
    { count: sumOf("errors"), words: "failed", tone: "absent" },
    { count: sumOf("unanswered"), words: "unanswered", tone: "absent" },
    { count: sumOf("erased"), words: "erased or not kept", tone: "absent" },
  ];
  return parts.filter(({ count }) => count > 0);
}

const decisionsIn = (counts) => total(Object.values(counts.decisions));

function showTotals(counts) {
  function showPart({ count, decision, words, tone }) {
    return element("span", { class: `count ${tone}` }, element("b", {}, number(count)), " ", words ?? foreign(decision));
  }
  const isAboutDecisions = decisionsIn(counts) > 0 || counts.total === 0;
  const sum = isAboutDecisions ? counted(decisionsIn(counts), "decision") : counted(counts.total, "record");
  return [element("strong", {}, sum), ...partsOf([counts]).map(showPart)];
}

function showStack({ period, parts, count }, peak) {
  function showPart(part) {
    const piece = box(part.tone);
    piece.style.setProperty("--height", `${(100 * part.count) / peak}%`);
    return piece;
  }
  const lines = parts.map((part) => `${number(part.count)} ${part.words ?? escaped(shortened(part.decision))}`);
  const stack = box("stack", parts.map(showPart));
  stack.title = [`${describePeriod(period)}: ${counted(count, "record")}`, ...lines].join("\n");
  stack.onclick = action(() => choosePeriod(period));
  return stack;
}

/** A click on a stack is a short cut. The fields for the dates do the same with a keyboard. */
function showChart(days, { from, to }) {
  if (days.length === 0 || (from && from === to)) return [];
  const { unit, periods } = divide({ from: from ?? days[0].day, to: to ?? days.at(-1).day });
  const stacks = periods.map((period) => {
    const parts = partsOf(days.filter(({ day }) => period.from <= day && day <= period.to));
    return { period, parts, count: total(parts.map(({ count }) => count)) };
  });
  const highest = stacks.reduce((one, other) => (other.count > one.count ? other : one));
  const peak = `Busiest ${unit}: ${describePeriod(highest.period)}, with ${counted(highest.count, "record")}`;
  const ends = [periods[0], periods.at(-1)].map((period) => element("span", {}, describePeriod(period)));
  return [
    element(
      "div", { role: "img", "aria-label": `A chart of the records of each ${unit}. ${peak}.` },
      box("peak", peak), box("stacks", stacks.map((stack) => showStack(stack, highest.count))), box("axis", ends),
    ),
  ];
}

// 4. The list

/** What the list shows. `cursors` has the id after which each page up to the current one begins. */
const NO_LIST = { filter: {}, cursors: [null], lastId: null, rowCount: 0, total: null };
let list = { ...NO_LIST };
/** The period, model and decision that were chosen last. The list returns to them after the search for a case. */
let selection = {};

const SELECTION_FIELDS = { from: "from-field", to: "to-field", model: "model-field", decision: "decision-field" };
const ABSENCES = {
  unanswered: { word: "unanswered", title: "The answer to this request was lost" },
  erased: { word: "erased", title: "This record was erased" },
  expired: { word: "expired", title: "This record has expired" },
  unstored: { word: "not kept", title: "This record was not kept" },
};

const hasRequest = (state) => state === "kept" || state === "unanswered";
const muted = (text) => element("span", { class: "muted" }, text);
const modelName = (name, root) => name ?? `Unnamed model ${root.slice(0, 8)}`;

/** The filter that the fields for period, model and decision describe. */
function readSelection() {
  const values = Object.entries(SELECTION_FIELDS).map(([name, id]) => [name, byId(id).value]);
  return Object.fromEntries(values.filter(([, value]) => value !== ""));
}

function writeSelection(values) {
  for (const [name, id] of Object.entries(SELECTION_FIELDS)) byId(id).value = values[name] ?? "";
}

function offerChoices() {
  const option = (value, text) => new Option(escaped(shortened(text)), value);
  const models = new Map(overview.models.map(({ name, root }) => [name ?? root, modelName(name, root)]));
  const decisions = new Set(overview.decisions.map(({ name }) => name));
  byId("model-field").replaceChildren(option("", "All models"), ...Array.from(models, ([value, name]) => option(value, name)));
  byId("decision-field").replaceChildren(option("", "All"), ...Array.from(decisions, (name) => option(name, name)));
}

/** The text of an error is for engineers, so only the record's own view has it. */
function showOutcome({ state, error, decision, score_text: score }) {
  if (state !== "kept") return muted(ABSENCES[state].word);
  if (error !== null) return muted("failed");
  if (decision === null) return muted("answered");
  return [foreign(decision, `pill ${toneOf(decision)}`), score && ` ${score}`];
}

function showRow(record) {
  const { id, reference, time, model, model_name: name, reasons, state } = record;
  const title = reference ? showReference(reference) : muted(hasRequest(state) ? "No reference" : "No longer known");
  const cells = [
    element("button", {}, title),
    element("time", { datetime: time }, shortTime(time)),
    foreign(modelName(name, model)),
    showOutcome(record),
    reasons.length > 0 && foreign(reasons[0]),
  ];
  const row = element("tr", { "data-id": id }, cells.map((cell) => element("td", {}, cell)));
  row.onclick = action(() => {
    history.pushState({ ...history.state, record: id }, "");
    return openRecord(record);
  });
  return row;
}

/** Why the table is empty, or may soon have more. */
function showRemark({ data, open_jobs: openJobs }, { reference }) {
  if (openJobs > 0) return [element("p", {}, "A request for this case is still open. Its record appears here once it has ended.")];
  if (data.length > 0) return [];
  if (reference !== undefined) {
    const advice = "Enter the whole reference. An erased case cannot be found.";
    return [element("p", {}, "No case has the reference ", foreign(reference)), hint(advice)];
  }
  if (overview.last_day === null) return [element("p", {}, "Nothing has been recorded yet.")];
  const known = describePeriod({ from: overview.first_day, to: overview.last_day });
  return [element("p", {}, "No record matches these filters."), hint(`The register covers ${known}.`)];
}

function showPosition() {
  const skipped = (list.cursors.length - 1) * PAGE_RECORDS;
  const all = list.total === null ? "" : ` of ${counted(list.total, "record")}`;
  byId("position").textContent = `${number(skipped + 1)} to ${number(skipped + list.rowCount)}${all}`;
}

function loadRows(cursors) {
  for (const control of ["newer", "older"]) byId(control).disabled = true;
  return load("records", async (signal) => {
    const page = await post("v1/register/search", { filter: list.filter, after: cursors.at(-1), limit: PAGE_RECORDS }, signal);
    Object.assign(list, { cursors, lastId: page.last_id, rowCount: page.data.length });
    byId("rows").replaceChildren(...page.data.map(showRow));
    byId("remark").replaceChildren(...showRemark(page, list.filter));
    byId("records").hidden = false;
    byId("table").hidden = page.data.length === 0;
    byId("pages").hidden = cursors.length === 1 && !page.has_more;
    byId("newer").disabled = cursors.length === 1;
    byId("older").disabled = !page.has_more;
    showPosition();
  });
}

function loadTotals() {
  return load("summary", async (signal) => {
    const { filter } = list;
    const { all, days } = await post("v1/register/totals", { filter }, signal);
    list.total = all.total;
    byId("totals").replaceChildren(...showTotals(all));
    byId("chart").replaceChildren(...(filter.reference === undefined ? showChart(days, filter) : []));
    byId("summary").hidden = all.total === 0;
    showPosition();
  });
}

/** Rows and totals are loaded apart, because the totals of a long period take longer. */
function showList(filter, cursors = NO_LIST.cursors) {
  list = { ...NO_LIST, filter };
  const isSearch = filter.reference !== undefined;
  byId("heading").replaceChildren(
    element("span", {}, "Decisions", overview.member && ` · ${overview.member}`),
    element("span", { class: "separator" }, " · "),
    isSearch ? "One case" : describePeriod(filter),
  );
  const field = byId("case-field");
  // A field cannot hold a line break, so it gets the reference as the table writes it.
  if (!readingsOf(field.value).includes(filter.reference)) field.value = spell(filter.reference ?? "").map(({ text }) => text).join("");
  byId("searching").hidden = !isSearch;
  for (const id of ["selection", "months", "ask-export"]) byId(id).hidden = isSearch;
  return Promise.all([loadRows(cursors), loadTotals()]);
}

function applySelection() {
  // A year passes through 0002, 0020 and 0202 while it is typed.
  if (!byId("from-field").validity.valid || !byId("to-field").validity.valid) return;
  const chosen = readSelection();
  if (chosen.from > chosen.to) throw new Problem("The period ends before it begins. Change one of the dates.");
  selection = chosen;
  history.replaceState({ selection }, "");
  return showList(selection);
}

function choosePeriod(period) {
  writeSelection({ ...readSelection(), ...period });
  return applySelection();
}

function endSearch() {
  writeSelection(selection);
  byId("case-field").focus();
  return showList(selection);
}

function stepMonth(months) {
  const { from, to } = list.filter;
  return choosePeriod(monthOf(from ?? to ?? overview.last_day ?? dayOf(Date.now()), months));
}

/** Shows one of the cases that a search has found, and offers the others. */
function showMatch(reference, matches) {
  const offer = (other) => [" ", button("", showReference(other), action(() => showMatch(other, matches)))];
  const others = matches.filter((other) => other !== reference);
  const remark = others.length > 0 ? ["Your text can also mean another case:", ...others.flatMap(offer)] : [];
  byId("notice").replaceChildren(...remark);
  return showList({ reference });
}

/** A case is looked for among all records, because whoever asks for it seldom knows its month. */
async function findCase() {
  const typed = byId("case-field").value;
  if (typed.trim() === "") return endSearch();
  // The gateway finds every spelling of a case, so readings that differ only in what is invisible count once.
  const visibleOf = (reading) => reading.replace(/[\p{Cf}\s]+/gu, "");
  const isNew = (reading, index, all) => all.findIndex((other) => visibleOf(other) === visibleOf(reading)) === index;
  const readings = new Set(readingsOf(typed).filter(Boolean).filter(isNew));
  const matches = [];
  if (readings.size > 1) {
    await load("records", async (signal) => {
      for (const reference of readings) {
        const { all } = await post("v1/register/totals", { filter: { reference } }, signal);
        if (all.total > 0) matches.push(reference);
      }
    });
  }
  await showMatch(matches[0] ?? typed, matches);
}

async function turnPage(cursors) {
  await loadRows(cursors);
  byId("table").focus({ preventScroll: true });
  byId("records").scrollIntoView();
}

// 5. Downloads

/** A form lets the browser stream a file of any size to the disk. Its body carries the token, which no address may. */
async function download(format, filter, inputs = false) {
  // The browser would leave the register to show the refusal of a form.
  await get("v1/register/session");
  const fields = { token: session.token, format, filter: JSON.stringify(filter), inputs: String(inputs) };
  const form = byId("download");
  form.replaceChildren(...Object.entries(fields).map(([name, value]) => element("input", { type: "hidden", name, value })));
  form.submit();
  form.replaceChildren();
  byId("notice").textContent = "The download has started. Your browser shows its progress.";
}

/** An export of only some decisions would look to an auditor as if the others had been hidden. */
function auditFilter() {
  const { from, to, model } = list.filter;
  return { from, to, model };
}

function askExport() {
  const filter = auditFilter();
  const models = filter.model ? ["only ", foreign(filter.model)] : "all models";
  byId("export-scope").replaceChildren(box("quoted", describePeriod(filter), " · ", models));
  byId("export-dialog").showModal();
}

// 6. One record

/** The record that was opened last, with its proof and the number of records of its case once they are known. */
let opened = null;

const NO_CHECKPOINT =
  "The server could not get the network's confirmation of this proof. Open the record again later. You can still save the proof, and check it at the site of another member.";

const showState = (title, ...sentences) => box("card", element("h2", {}, title), sentences.map((sentence) => element("p", {}, sentence)));

function showAbsence({ time, model, model_name: name }, state) {
  return showState(
    ABSENCES[state].title,
    ["On ", longDay(time), ", the model ", foreign(modelName(name, model)), " was asked."],
    hasRequest(state)
      ? "Nobody collected the answer in time, so the case can be sent again. The register has the question and the reference, and a table with inputs shows them."
      : "The register does not have the question, the answer or the reference. An export still has this record, so that an auditor can count it.",
  );
}

function showSiblings(reference, counts) {
  if (counts.total < 2) return [];
  const differ = Object.keys(counts.decisions).length > 1;
  const sentence = `This case has ${counted(counts.total, "record")}${differ ? ", and their decisions differ" : ""}.`;
  return [element("span", {}, sentence), button("", "Show them", action(() => returnToList({ reference })))];
}

/** Null if the gateway reaches no node. The record can then still be saved or erased. */
async function checkpointOf(id, signal) {
  try {
    return (await get(`v1/proofs/${id}/checkpoint`, { signal })).checkpoint;
  } catch (error) {
    if (error.status >= 500) return null;
    throw error;
  }
}

function openRecord(record) {
  const { id, reference } = record;
  const current = { record, proof: null, caseRecords: 1 };
  opened = current;
  for (const control of ["print", "save", "ask-erase"]) byId(control).disabled = true;
  byId("siblings").replaceChildren();
  byId("proof").replaceChildren(showState("Checking the proof…"));
  byId("proof").hidden = false;
  showView("record-view");
  return load("proof", async (signal) => {
    // A request whose answer was lost may have no proof at all.
    const response = record.state === "kept" ? await request(`v1/proofs/${id}`, { signal }) : null;
    // Somebody else may have erased it since the list was loaded.
    const state = response?.headers.get("x-palisade-record") ?? record.state;
    if (!hasRequest(state)) return byId("proof").replaceChildren(showAbsence(record, state));
    current.proof = await response?.blob();
    if (reference) {
      const { all } = await post("v1/register/totals", { filter: { reference } }, signal);
      current.caseRecords = all.total;
      byId("siblings").replaceChildren(...showSiblings(reference, all));
    }
    byId("ask-erase").disabled = false;
    if (state !== "kept") return byId("proof").replaceChildren(showAbsence(record, state));
    byId("save").disabled = false;
    const checkpoint = await checkpointOf(id, signal);
    // The verifier would ask for a checkpoint, which an officer has nowhere to enter.
    if (checkpoint === null) return byId("proof").replaceChildren(showState("Not checked", NO_CHECKPOINT));
    const { view } = await viewProof(current.proof, { checkpoint });
    signal.throwIfAborted();
    byId("proof").replaceChildren(view);
    byId("print").disabled = false;
  });
}

function closeRecord() {
  loads.get("proof")?.abort();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  for (const id of ["proof", "siblings", "erase-scope"]) byId(id).replaceChildren();
}

/** Leaves a record for a new list. The browser's Back button would lead to the old one. */
function returnToList(filter, cursors) {
  closeRecord();
  opened = null;
  history.replaceState({ selection }, "");
  writeSelection(selection);
  showView("list-view");
  return showList(filter, cursors);
}

function saveProof() {
  const { record, proof } = opened;
  // Whoever chose the reference must not choose the file's folder or type.
  const words = record.reference?.match(/[A-Za-z0-9]+/g) ?? [record.id.slice(0, 8)];
  const address = URL.createObjectURL(proof);
  element("a", { href: address, download: `proof-${words.join("-").slice(0, FILE_NAME_CHARACTERS_MAX)}.json` }).click();
  URL.revokeObjectURL(address);
}

function askErase() {
  const { record, caseRecords } = opened;
  const scope = record.reference
    ? [quoted(showPieces(spell(shortened(record.reference)))), element("p", {}, `It has ${counted(caseRecords, "record")}.`)]
    : [element("p", {}, "It has no reference, so only this record is erased.")];
  byId("erase-scope").replaceChildren(...scope);
  byId("erase-dialog").showModal();
}

/** Returns the number of records that were erased. */
async function eraseCase({ id, reference }) {
  // An empty reference joins no records into a case.
  if (reference) return (await post("v1/register/erase", { reference })).erased;
  await request(`v1/proofs/${id}`, { method: "DELETE" });
  return 1;
}

async function erase() {
  byId("notice").textContent = "Erasing. If a request for this case is still open, this waits for it.";
  const erased = await eraseCase(opened.record).finally(() => byId("notice").replaceChildren());
  if (session === null) return;
  byId("notice").textContent = `The case is erased: ${counted(erased, "record")}.`;
  // The search for the case would keep its reference on the screen.
  await (list.filter.reference === undefined ? returnToList(list.filter, list.cursors) : returnToList(selection));
}

// 7. Views, and signing in

function showView(id) {
  for (const view of document.querySelectorAll("main > section")) view.hidden = view.id !== id;
  byId(id).querySelector("h1").focus();
  scrollTo(0, 0);
}

/** Follows the browser's Back and Forward buttons between the list and the record that was opened last. */
function followHistory() {
  if (session === null) return;
  if (opened && history.state?.record === opened.record.id) return openRecord(opened.record);
  closeRecord();
  showView("list-view");
  byId("rows").querySelector(`[data-id="${opened?.record.id}"] button`)?.focus();
}

async function signIn(token) {
  // No header can carry other characters.
  if (!/^[!-~]+$/.test(token)) throw new Problem(UNKNOWN_TOKEN);
  const rights = await get("v1/register/session", { token });
  if (!rights.can_read) throw new Problem(`This token has the role “${rights.role}”, which may not read records. Ask for one with the role “officer” or “read”.`);
  overview = await get("v1/register/overview", { token });
  session = { ...rights, token };
  sessionStorage.setItem(TOKEN_KEY, token);
  byId("token").value = "";
  byId("holder").textContent = session.name;
  byId("sign-out").hidden = false;
  byId("ask-erase").hidden = !session.can_erase;
  offerChoices();
  writeSelection(history.state?.selection ?? monthOf(overview.last_day ?? dayOf(Date.now())));
  showView("list-view");
  await applySelection();
}

/** Leaves nothing of the token or the records in the tab. */
function signOut() {
  for (const controller of loads.values()) controller.abort();
  sessionStorage.removeItem(TOKEN_KEY);
  history.replaceState(null, "");
  closeRecord();
  session = null;
  opened = null;
  list = { ...NO_LIST };
  const filled = ["holder", "heading", "model-field", "decision-field", "totals", "chart", "rows", "remark", "position", "export-scope"];
  for (const id of filled) byId(id).replaceChildren();
  byId("case-field").value = "";
  byId("sign-out").hidden = true;
  showView("sign-in-view");
  byId("token").focus();
}

async function start() {
  if (!isSecureContext) {
    throw new Problem("This page came over an unprotected connection, on which others could read your token. Open it at an address that begins with https.");
  }
  const token = sessionStorage.getItem(TOKEN_KEY);
  if (token === null) return signOut();
  try {
    await signIn(token);
  } finally {
    if (session === null) signOut();
  }
}

const CLICKS = {
  "sign-out": signOut,
  "previous-month": () => stepMonth(-1),
  "next-month": () => stepMonth(1),
  "end-search": endSearch,
  "newer": () => turnPage(list.cursors.slice(0, -1)),
  "older": () => turnPage([...list.cursors, list.lastId]),
  "download-xlsx": () => download("xlsx", list.filter, byId("with-inputs").checked),
  "download-csv": () => download("csv", list.filter, byId("with-inputs").checked),
  "ask-export": askExport,
  "export": () => download("jsonl", auditFilter()),
  "back": () => history.back(),
  "print": () => print(),
  "save": saveProof,
  "ask-erase": askErase,
  "erase": erase,
};
for (const [id, work] of Object.entries(CLICKS)) byId(id).addEventListener("click", action(work));
byId("sign-in").addEventListener("submit", action(() => signIn(byId("token").value.trim())));
byId("search").addEventListener("submit", action(findCase));
byId("selection").addEventListener("change", action(applySelection));
addEventListener("popstate", action(followHistory));
action(start)();
