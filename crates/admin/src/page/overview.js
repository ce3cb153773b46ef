// The state of this server: its problems, the key figures, the ensemble and the charts.

const cards = (overview) => {
  const card = (title, value) => el("div", {}, el("span", {}, title), el("b", {}, value));
  show("cards",
    card("leader", overview.leader === null ? "none" : `server ${overview.leader}`),
    card("epoch", formatNumber(overview.epoch)),
    card("zxid applied", el("span", { class: "mono" }, overview.applied)),
    card("nodes", formatNumber(overview.znodes)),
    card("sessions", formatNumber(overview.sessions)),
    card("clients here", formatNumber(overview.clients)),
    card("watches here", formatNumber(overview.watches)),
    card("up", formatDuration(overview.up_ms)));
};

const HEALTH_CLASSES = { "healthy": "good", "not serving": "warn", "unknown": "warn", "away": "bad" };

const ensemble = (overview) => {
  const rows = overview.ensemble.map((server) => el("tr", { class: server.me ? "me" : "", "data-key": server.id },
    el("td", {}, `${server.id}${server.me ? " (this server)" : ""}`),
    el("td", { class: "wrap" }, el("b", { class: HEALTH_CLASSES[server.health] }, server.health), detail(server.reason)),
    el("td", { class: server.role ?? "" }, server.role ?? "–", !server.voting && detail("does not vote"),
      server.voting && server.weight !== 1 && detail(`weight ${server.weight}`)),
    el("td", { class: "mono" }, server.address || "–"),
    el("td", { class: "mono" }, epochAndCounter(server.zxid)),
    el("td", { class: "num" }, server.synced === false ? "catching up" : formatNumber(server.behind)),
    el("td", { class: "num" }, server.silent_ms === null ? "–" : `${formatNumber(server.silent_ms)} ms ago`),
    el("td", { class: "num" }, formatNumber(server.connections))));
  const isLeaderElsewhere = overview.leader !== null && overview.leader !== overview.server && overview.ensemble.length > 1;
  show("ensemble-hint", isLeaderElsewhere &&
    `Only the leader knows how far each server is behind and when it last sent a message: see the page of server ${overview.leader}.`);
  const titles = ["server", "health", "role", "quorum address", "epoch.counter", ["behind", "num"], ["last message", "num"], ["clients", "num"]];
  show("ensemble", table(titles, rows));
};

const problems = (overview) => {
  const away = overview.ensemble.filter(({ health }) => health === "away").map(({ id, address, reason }) =>
    `Server ${id}${address ? ` at ${address}` : ""} is away: ${reason}. It has stopped, hangs, cannot be reached from here, or has ` +
    "no data of this ensemble yet. That is expected while it starts, and after a scale-down until it is removed. Otherwise check its log.");
  const others = workFeed.trouble ? "" : work.others_with_problems.join(", ");
  const elsewhere = others ? [`Problems are reported by ${others}. See the admin page there, or run \`quorate members\`.`] : [];
  const all = [...overview.problems, ...away, ...elsewhere];
  $("problems-section").hidden = !all.length;
  show("problems", all.map((text) => el("li", {}, message(text))));
};

const CHARTS = [
  ["Requests per second", [["reads", "reads"], ["writes", "writes"]]],
  ["Latency, ms", [["read_ms", "reads"], ["write_ms", "writes"], ["fsync_ms", "log fsync"]]],
  ["Sessions and clients", [["sessions", "sessions"], ["clients", "clients here"]]],
  ["Watches", [["watches", "watches here"], ["events", "events per second"]]],
];
const SVG = "http://www.w3.org/2000/svg";

const chart = ([title, series], history) => {
  const width = 600, height = 92, slots = Math.max(60, history.at.length);
  const ago = slots < 120 ? `${slots} s ago` : `${Math.round(slots / 60)} min ago`;
  const max = Math.max(...series.flatMap(([key]) => history[key]), 0);
  const top = max <= 0 ? 1 : max * 1.08;
  const svg = document.createElementNS(SVG, "svg");
  svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
  svg.setAttribute("preserveAspectRatio", "none");
  svg.setAttribute("role", "img");
  svg.setAttribute("aria-label", title);
  for (const fraction of [0.5, 1]) {
    const line = document.createElementNS(SVG, "line");
    for (const [key, value] of Object.entries({ x1: 0, x2: width, y1: height * fraction - .5, y2: height * fraction - .5 })) line.setAttribute(key, value);
    svg.append(line);
  }
  series.forEach(([key], seriesIndex) => {
    const values = history[key];
    const x = (index) => width * (slots - values.length + index + .5) / slots;
    const y = (value) => height - 2 - (height - 6) * value / top;
    const path = document.createElementNS(SVG, "path");
    path.setAttribute("class", `s${seriesIndex}`);
    path.setAttribute("d", values.map((value, index) => `${index ? "L" : "M"}${x(index).toFixed(1)} ${y(value).toFixed(1)}`).join(""));
    svg.append(path);
  });
  const keys = series.map(([key, name], seriesIndex) => el("span", { class: `key s${seriesIndex}` }, `${name} `, el("b", {}, formatNumber(history[key].at(-1) ?? 0))));
  return el("figure", {}, el("figcaption", {}, el("strong", {}, title), ...keys), svg,
    el("div", { class: "axis" }, el("span", {}, ago), el("span", {}, `maximum ${formatNumber(max)}`), el("span", {}, "latest")));
};

let server = null;

const overviewFeed = new Feed({
  panels: ["problems-section", "cards-section", "ensemble-section", "charts-section", "footer"],
  interval: 1_000,
  load: (signal) => fetchJson("api/overview", {}, signal),
  draw: (overview) => {
    server = overview;
    $("commands").hidden = !overview.has_commands;
    show("server", `server ${overview.server}`);
    show("foot", `quorate ${overview.version} · digest ${overview.digest} at ${overview.applied} · logged ${overview.logged}, committed ${overview.committed}`);
    problems(overview);
    cards(overview);
    ensemble(overview);
    show("charts", CHARTS.map((definition) => chart(definition, overview.history)));
  },
});

overviewFeed.onMark = (trouble) => {
  if (!trouble && !server) return;
  const mode = trouble ? "unavailable" : server.mode;
  // A tab in the background loads nothing, so it does not know the mode.
  document.title = `quorate${server ? ` ${server.server}` : ""}${document.hidden ? "" : ` · ${mode}`}`;
  $("mode").className = `pill ${mode}`;
  show("mode", mode);
  show("note", trouble ? message(trouble) : !server.serving && ["This server is not serving clients: ", message(server.why_not_serving)].flat());
};
