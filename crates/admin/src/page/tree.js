// The browser for the tree. The fragment of the URL has the path, and the entry in the history has the filter and the page.

const STAT_KEYS = ["version", "cversion", "aversion", "numChildren", "dataLength", "ephemeralOwner", "czxid", "mzxid", "pzxid", "ctime", "mtime"];

let currentPath = "/";
// The last answer for that path, and whether the reader has asked for its text in hexadecimal.
let shownNode = null;
let wantsHex = false;

const childPath = (name) => `${currentPath === "/" ? "" : currentPath}/${name}`;
const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";

const pathFromHash = () => {
  try {
    return decodeURIComponent(location.hash.slice(1)) || "/";
  } catch {
    return location.hash.slice(1); // It was typed, and has a percent sign.
  }
};

const crumbs = () => {
  const parts = currentPath === "/" ? [] : currentPath.slice(1).split("/");
  const steps = parts.map((part, index) => [index > 0 && "/", nodeLink(`/${parts.slice(0, index + 1).join("/")}`, part)]);
  show("crumbs", el("a", { href: "#/", "aria-label": "The root" }, "/"), steps.flat());
};

// Shows 16 bytes in each line, after their offset.
const hexDump = (hex) => (hex.match(/.{1,32}/g) ?? [])
  .map((line, index) => `${(index * 16).toString(16).padStart(4, "0")}  ${line.match(/../g).join(" ")}`).join("\n");

const download = async (path) => {
  show("download-error");
  try {
    const { hex } = await fetchJson("api/value", { path });
    const url = URL.createObjectURL(new Blob([Uint8Array.fromHex(hex ?? "")]));
    el("a", { href: url, download: path.split("/").at(-1) || "root" }).click();
    URL.revokeObjectURL(url);
  } catch (error) {
    show("download-error", "The download failed: ", message(error.message));
  }
};

const value = ({ path, data, stat }) => {
  if (!data?.hex) return el("p", { class: "hint" }, data ? "empty data" : "no data");
  const toggle = () => {
    wantsHex = !wantsHex;
    drawNode(shownNode);
  };
  return el("div", {},
    el("pre", { id: "value", tabindex: 0 }, data.text === null || wantsHex ? hexDump(data.hex) : visibleText(data.text)),
    el("p", { class: "hint buttons" },
      data.cut && el("span", {}, `These are only the first ${formatNumber(data.hex.length / 2)} bytes.`),
      data.text !== null && el("button", { type: "button", id: "as-hex", "data-key": "hex", onclick: toggle }, wantsHex ? "Show as text" : "Show as hex"),
      el("button", { type: "button", id: "download", "data-key": "download", onclick: () => download(path) },
        `Download all ${formatNumber(stat.dataLength)} bytes`)));
};

const contenders = (found) => {
  const row = ({ node, holds, may_wait: mayWait, client }) => el("tr", { "data-key": node },
    el("td", {}, nodeLink(node, mayWait ? "maybe" : holds ? "holds" : "waits")),
    client === null ? el("td", { class: "hint", colspan: 4 }, "An ACL hides this client.") : [
      el("td", {}, visibleText([work.sessions[client.session], client.name].filter(Boolean).join(" · ") || "–")),
      el("td", {}, `joined ${formatTime(client.joined)}`),
      el("td", { class: "mono" }, `token ${client.token}`),
      el("td", { class: "mono" }, `session ${client.session}`)]);
  return [
    el("div", { class: "scroll" }, el("table", { id: "contenders" }, el("tbody", {}, found.rows.map(row)))),
    found.rows.some((row) => row.may_wait) && el("p", { class: "hint" },
      "The servers do not know the number of permits, so the client marked “maybe” either holds one or is the next to acquire one."),
    found.has_more && el("p", { class: "hint" }, message("These are only the first clients. `quorate lock` lists them all."))];
};

const stat = (node) => {
  const shown = (key) => key.endsWith("time") ? formatTime(node.stat[key]) : node.stat[key];
  return el("dl", { class: "stat" }, STAT_KEYS.map((key) => el("div", {}, el("dt", {}, key), el("dd", {}, shown(key)))));
};

const drawNode = (node) => {
  shownNode = node;
  childrenPager.draw(node.pages?.children ?? null);
  show("children", node.children?.map((name) => el("li", { "data-key": name }, nodeLink(childPath(name), name))));
  if (node.refusal) {
    return show("node", el("p", { class: "note" }, "This node cannot be shown: ", message(node.refusal), "."),
      currentPath !== "/" && el("p", {}, "Go to its parent, ", nodeLink(parentOf(currentPath))));
  }
  const entries = node.acl?.map(({ scheme, id, permissions }) => el("code", {}, `${scheme}:${id}:${permissions} `));
  show("node", el("div", {}, node.contenders && contenders(node.contenders)), value(node), stat(node),
    el("p", { class: "hint" }, "ACL: ", entries ?? "not public"));
};

// That a node is missing or protected is current news about it, unlike a failure of the server.
const loadAbout = (route, parameters, signal) => fetchJson(route, { path: currentPath, ...parameters }, signal).catch((error) => {
  if ([400, 403, 404].includes(error.status)) return { refusal: error.message };
  throw error;
});

const childrenPager = new Pager("children", "Filter the children", () => {
  history.replaceState({ filter: childrenPager.input.value, offset: childrenPager.offset }, "");
  $("children").scrollTop = 0;
  treeFeed.refresh();
});

const treeFeed = new Feed({
  panels: ["tree-panel"],
  interval: 2_000,
  parent: overviewFeed,
  load: (signal) => loadAbout("api/tree", childrenPager.parameters, signal),
  draw: drawNode,
});

const largestFeed = new Feed({
  panels: ["largest-section"],
  interval: 2_000,
  parent: overviewFeed,
  load: (signal) => loadAbout("api/largest", {}, signal),
  draw: ({ subtrees = [], note = "", refusal }) => {
    show("largest-hint", ...(subtrees.length || note ? ["The children of ", visibleName(currentPath), ` with the most nodes. ${note}`] :
      [refusal ? "The node cannot be shown." : "The node has no children."]));
    show("largest", table(["subtree", ["nodes", "num"]], subtrees.map(({ path, nodes }) => el("tr", { "data-key": path },
      el("td", { class: "wrap" }, nodeLink(path)), el("td", { class: "num" }, formatNumber(nodes))))));
  },
});

const openNode = () => {
  currentPath = pathFromHash();
  wantsHex = false;
  $("path").value = currentPath;
  $("to-tree").setAttribute("href", hashOf(currentPath));
  childrenPager.select(history.state?.filter ?? "", history.state?.offset ?? 0);
  childrenPager.draw(null);
  crumbs();
  for (const id of ["node", "children", "download-error", "largest", "largest-hint"]) show(id);
  treeFeed.restart();
  largestFeed.restart();
};

const startTree = () => {
  // The link that had the focus is gone, so the keyboard continues at the top of the new node.
  const moveToTree = () => {
    $("crumbs").focus({ preventScroll: true });
    $("tree-section").scrollIntoView({ block: "nearest" });
  };
  window.addEventListener("hashchange", () => {
    openNode();
    moveToTree();
  });
  document.addEventListener("click", ({ target }) => {
    if (target.closest("a")?.getAttribute("href") === hashOf(currentPath)) moveToTree();
  });
  $("path-form").addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = hashOf(`/${$("path").value.replace(/^\/|\/$/g, "")}`);
  });
  openNode();
  if (location.hash) moveToTree();
};
