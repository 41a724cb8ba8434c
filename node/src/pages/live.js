"use strict";

// Keeps a page up to date. The event stream says that there is a new block. What it has changed is in
// the page itself, fetched again: only the server makes HTML, and escapes untrusted text.

const REFRESH_MS = 2000;
const RETRY_MS = 5000;
let stream = null;
let timer = null;

async function refresh() {
  timer = null;
  const response = await fetch(location.href).catch(() => null);
  if (!response || !response.ok) return;
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const part of fresh.querySelectorAll("[id]:not(form)")) {
    const shown = document.getElementById(part.id);
    if (!shown || shown.innerHTML === part.innerHTML || isInUse(shown)) continue;
    if (part.childElementCount === 0) shown.textContent = part.textContent;
    else shown.replaceChildren(...part.childNodes);
  }
}

// Neither a focused link nor selected text disappears.
function isInUse(element) {
  const focused = document.activeElement;
  const selection = getSelection();
  return (
    (element !== focused && element.contains(focused)) ||
    (!selection.isCollapsed && selection.containsNode(element, true))
  );
}

function onBlock(message) {
  const height = document.getElementById("height");
  // The id of an event is `<height>-<index>`.
  if (height) height.textContent = message.lastEventId.split("-")[0];
  timer ??= setTimeout(refresh, REFRESH_MS);
}

// Browsers connect again after a lost connection, but not after a refusal.
function onError({ target }) {
  if (target.readyState === EventSource.CLOSED) setTimeout(connect, RETRY_MS);
}

// A hidden page leaves its connection to others: browsers and nodes allow an address only a few.
function connect() {
  stream?.close();
  stream = null;
  if (document.hidden) return;
  stream = new EventSource("/v1/events?topics=chain");
  stream.addEventListener("chain", onBlock);
  stream.addEventListener("error", onError);
}

document.addEventListener("visibilitychange", connect);
connect();
