// The sessions, ephemeral nodes, connections and watches.

// Lists the first ephemeral nodes of a session. Those that a recipe has named appear as a link to their parent.
const firstEphemerals = ({ id, ephemerals, ephemeral_count: count }) => {
  const groups = Map.groupBy(ephemerals, (path) => path.replace(/\/_c_[^/]*\d{10}$|(?<=\/owners)\/\d+$/, "") || "/");
  const links = [...groups].flatMap(([path, { length }]) => [nodeLink(path), length > 1 ? ` ×${length} ` : " "]);
  const showAll = () => {
    pagers.ephemerals.select(id);
    pagers.ephemerals.input.focus();
    listsFeed.refresh();
  };
  return [...links, count > ephemerals.length && el("button", { type: "button", "data-key": "all", onclick: showAll }, `Show all ${formatNumber(count)}`)];
};

const LISTS = {
  sessions: {
    label: "Filter by session",
    titles: ["session", "client", ["timeout", "num"], "public ephemeral nodes"],
    row: (session) => el("tr", { "data-key": session.id },
      el("td", { class: "mono" }, session.id),
      el("td", {}, work.sessions[session.id] ?? (session.here ? "connected here" : "not connected here")),
      el("td", { class: "num" }, formatDuration(session.timeout_ms)),
      el("td", { class: "wrap" }, session.ephemeral_count ? firstEphemerals(session) : "–")),
  },
  ephemerals: {
    label: "Filter by path or session",
    titles: ["path", "session"],
    row: ({ path, session }) => el("tr", { "data-key": path }, el("td", { class: "wrap" }, nodeLink(path)), el("td", { class: "mono" }, session)),
  },
  connections: {
    label: "Filter by address or session",
    titles: ["address", "session", ["received", "num"], ["sent", "num"], ["waiting", "num"], ["latency min / avg / max, ms", "num"]],
    row: (connection) => el("tr", { "data-key": connection.address },
      el("td", { class: "mono" }, connection.address),
      el("td", { class: "mono" }, connection.session ?? "–"),
      ["received", "sent", "waiting"].map((name) => el("td", { class: "num" }, formatNumber(connection[name]))),
      el("td", { class: "num" }, connection.latency)),
  },
  watches: {
    label: "Filter by path or session",
    titles: ["path", "sessions"],
    row: ({ path, sessions }) => el("tr", { "data-key": path },
      el("td", { class: "wrap" }, nodeLink(path)), el("td", { class: "mono wrap" }, sessions.join(" "))),
  },
};

const pagers = Object.fromEntries(Object.entries(LISTS).map(([name, { label }]) => [name, new Pager(name, label, () => {
  $(name).scrollTop = 0;
  listsFeed.refresh();
})]));

const listsFeed = new Feed({
  panels: Object.keys(LISTS).map((name) => `${name}-section`),
  interval: 2_000,
  parent: overviewFeed,
  load: async (signal) => {
    const lists = await fetchJson("api/facts", Object.assign({}, ...Object.values(pagers).map((pager) => pager.parameters)), signal);
    if (lists.unavailable) throw new Error(lists.unavailable);
    return lists;
  },
  draw: (lists) => {
    for (const [name, { titles, row }] of Object.entries(LISTS)) {
      // An embedded server has no list of connections.
      $(`${name}-section`).hidden = !lists[name];
      pagers[name].draw(lists.pages[name] ?? null);
      show(name, lists[name] && table(titles, lists[name].map(row)));
    }
  },
});
