// Shows the sections with paths and data, or why this page has none.
const startNodeSections = async () => {
  const refusal = await fetchJson("api/facts", {}).then(() => null, (error) => error.status === 403 ? error.message : null);
  if (refusal) {
    $("closed-section").hidden = false;
    return show("closed", message(`${refusal[0].toUpperCase()}${refusal.slice(1)}.`));
  }
  for (const id of ["to-tree", "tree-section", "largest-section", "sessions-section"]) $(id).hidden = false;
  workFeed.restart();
  listsFeed.restart();
  startTree();
};

overviewFeed.refresh();
startNodeSections();
