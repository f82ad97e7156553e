// Keeps the page up to date. Without this script the page is the same, and is loaded again.
"use strict";

const main = document.getElementById("main");
const banner = document.getElementById("banner");
let source = null;
// The content as the server knows that it is here.
let content = "";

// Changes an element into another one in place, so that the focus, the selection and what is
// unfolded stay.
function become(old, wanted) {
  for (const name of old.getAttributeNames()) {
    const isOpened = name === "open" && old.nodeName === "DETAILS";
    if (!wanted.hasAttribute(name) && !isOpened) old.removeAttribute(name);
  }
  for (const name of wanted.getAttributeNames()) {
    const value = wanted.getAttribute(name);
    const isClosed = name === "open" && old.nodeName === "DETAILS";
    if (old.getAttribute(name) !== value && !isClosed) old.setAttribute(name, value);
  }
  const news = [...wanted.childNodes];
  const olds = [...old.childNodes];
  news.forEach((next, place) => {
    const last = olds[place];
    if (!last) old.append(next);
    else if (last.nodeName !== next.nodeName) last.replaceWith(next);
    else if (next.nodeType !== Node.ELEMENT_NODE) {
      if (last.data !== next.data) last.data = next.data;
    } else if (!last.isEqualNode(next)) become(last, next);
  });
  olds.slice(news.length).forEach((last) => last.remove());
}

function tell(text) {
  banner.textContent = text;
  banner.hidden = text === "";
}

function show(html) {
  content = html;
  const wanted = new DOMParser().parseFromString(html, "text/html").body;
  for (const name of main.getAttributeNames()) wanted.setAttribute(name, main.getAttribute(name));
  become(main, wanted);
}

function connect() {
  source?.close();
  const page = encodeURIComponent(location.pathname + location.search);
  source = new EventSource("/live?page=" + page);
  source.addEventListener("page", (event) => show(JSON.parse(event.data)));
  // Each step has a new text, and what of the old content comes after it.
  source.addEventListener("change", (event) => {
    const steps = JSON.parse(event.data);
    show(steps.map(([text, from, to]) => text + content.slice(from, to)).join(""));
  });
  source.addEventListener("banner", (event) => tell(JSON.parse(event.data)));
  source.onopen = () => tell("");
  source.onerror = () => tell("This page is not served any more. Start `vivat ui` again.");
}

// A browser has few connections for all its windows, so only visible pages have one.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) source?.close();
  else connect();
});

// The slider of a replay changes the address, and so the page.
let moved = 0;
document.addEventListener("input", (event) => {
  if (event.target.type !== "range") return;
  clearTimeout(moved);
  moved = setTimeout(() => {
    const address = new URL(location);
    address.searchParams.set(event.target.name, event.target.value);
    history.replaceState(null, "", address);
    connect();
  }, 60);
});

connect();
