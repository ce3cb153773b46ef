"use strict";
// Builds elements, and formats values. Data from the server is inserted into the page as text, never as markup.

const $ = (id) => document.getElementById(id);

// Leaves out null, undefined and false, so that callers can write `condition && element`.
const nodesOf = (content) => content.flat().filter((part) => part !== null && part !== undefined && part !== false)
  .map((part) => part instanceof Node ? part : new Text(String(part)));

const el = (name, attributes = {}, ...content) => {
  const node = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (key === "onclick") node.onclick = value;
    else node.setAttribute(key, value);
  }
  node.append(...nodesOf(content));
  return node;
};

// Changes only what differs, so that a refresh keeps the reader's selection, focus and scroll position. The rows of a list have a
// `data-key`, by which they are recognised after they have moved.
const patch = (parent, wanted) => {
  const keyOf = (node, index) => `${node.nodeName} ${node.dataset?.key ?? `at ${index}`}`;
  const unused = new Map([...parent.childNodes].map((node, index) => [keyOf(node, index), node]));
  const nodes = wanted.map((next, index) => {
    const node = unused.get(keyOf(next, index));
    unused.delete(keyOf(next, index));
    if (!node) return next;
    if (node instanceof Text) {
      if (node.data !== next.data) node.data = next.data;
      return node;
    }
    for (const name of node.getAttributeNames()) if (!next.hasAttribute(name)) node.removeAttribute(name);
    for (const { name, value } of next.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
    node.onclick = next.onclick;
    patch(node, [...next.childNodes]);
    return node;
  });
  const kept = new Set(nodes);
  for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
  let position = parent.firstChild;
  for (const node of nodes) {
    if (node === position) position = node.nextSibling;
    else parent.insertBefore(node, position);
  }
};

const show = (id, ...content) => patch($(id), nodesOf(content));

// A title is a text, or a text with a class.
const table = (titles, rows) => rows.length > 0 && el("table", {},
  el("thead", {}, el("tr", {}, titles.map((title) => [title].flat()).map(([text, kind]) => el("th", { class: kind ?? "", scope: "col" }, text)))),
  el("tbody", {}, rows));

const detail = (...content) => el("div", { class: "detail" }, ...content);

// Puts each match of `pattern` into an element that the style sheet makes visible. The text itself is unchanged, so it can be copied.
const mark = (text, pattern) => text.split(pattern).map((part, index) => {
  if (index % 2 === 0) return part;
  if (part === " ") return el("span", { class: "space" }, part);
  const code = part.codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
  return el("span", { class: "invisible", "data-code": `U+${code}` }, el("span", {}, part));
}).filter((part) => part !== "");

// Marks all spaces and invisible characters of a name or a path.
const visibleName = (name) => el("bdi", {}, mark(name, /([\p{C}\p{Z}\p{DI}\u2800])/u));

// Marks the invisible characters of a text, and its white space only at the start and the end.
const visibleText = (text) => {
  const start = text.length - text.trimStart().length;
  const end = Math.max(start, text.trimEnd().length);
  const edge = (part) => mark(part, /(.)/su);
  return el("bdi", {}, edge(text.slice(0, start)), mark(text.slice(start, end), /((?![ \t\n]|\r\n)[\p{C}\p{Z}\p{DI}\u2800])/u), edge(text.slice(end)));
};

// Shows a message of the server, which has code between backticks, and the user's own text between double quotes.
const message = (text) => text.split(/("(?:[^"\\]|\\.)*"|`[^`]*`)/)
  .map((part, index) => index % 2 === 1 && part.startsWith("`") ? el("code", {}, part.slice(1, -1)) : part);

const formatNumber = (value) => value === null || value === undefined ? "–" : Number(value).toLocaleString("en", { maximumFractionDigits: value < 10 ? 2 : value < 100 ? 1 : 0 });
const formatDuration = (ms) => {
  const s = Math.floor(ms / 1000);
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor(s / 3600) % 24} h`;
};
// Shows the reader's local time, with its offset from UTC on that date.
const formatTime = (ms) => {
  if (ms === 0) return "–";
  const date = new Date(ms);
  const minutes = -date.getTimezoneOffset();
  const digits = (number) => String(Math.floor(Math.abs(number))).padStart(2, "0");
  const offset = minutes ? `${minutes < 0 ? "-" : "+"}${digits(minutes / 60)}:${digits(minutes % 60)}` : "";
  return `${date.toLocaleString("sv")} UTC${offset}`;
};

const epochAndCounter = (zxid) => {
  if (!zxid) return "–";
  const bits = BigInt(zxid);
  return `${bits >> 32n}.${bits & 0xffffffffn}`;
};

const hashOf = (path) => "#" + path.split("/").map(encodeURIComponent).join("/");
const nodeLink = (path, text = path) => el("a", { class: "mono", href: hashOf(path), "data-key": path }, visibleName(text));
