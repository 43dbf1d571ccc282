// Starts the page: the banner, the search box, and the loops that refresh the data.

// Pause in typing after which a search starts.
const SEARCH_DELAY_MS = 250;

function render() {
  const isCutOff = !!(errors.probe || tokenRefusal);
  if (!answeredAt && !isCutOff) return;
  const { tone, state, cause, effect, also } = describeState();
  $("banner").className = tone;
  for (const [id, text] of Object.entries({ state, cause, effect, name: brief(ownName()) })) setText($(id), text);
  fillList($("also"), also);
  $("token-field").hidden = !needsCellToken() || !!tokenRefusal;
  document.title = escaped(`${state}: ${ownName()}`);
  const datacenter = data.self?.Config.Datacenter;
  setText(
    $("about"),
    joined([
      IS_NODE ? "Rumormill node" : "Server of a Rumormill cell",
      datacenter && `datacentre ${datacenter}`,
      data.status?.version,
    ]),
  );
  document.body.classList.toggle("stale", isCutOff);
  document.querySelector("main").hidden = !answeredAt;
  // The cards keep the last state that the server has reported.
  if (isCutOff) return expireLookups();
  document.body.classList.toggle("searching", query !== "");
  for (const show of [showFailing, showMembers, showServices, showCell, showLocks, showRedis, showKeys, showGossip])
    show();
}

// The search is part of the address, so that an operator can send a colleague a link to a key or a lock.
function searchByAddress() {
  const [, encoded = ""] = location.hash.match(/[#&]q=([^&]*)/) ?? [];
  query = percentDecoded(encoded.replaceAll("+", " "));
  for (const id of Object.keys(limits)) delete limits[id];
  render();
}

// The timer that starts the search for what the reader has typed.
let typing;

// Starts the search of a link, and shows its text in the box.
function followLink() {
  clearTimeout(typing);
  searchByAddress();
  $("search").value = escaped(withLiteralBackslashes(query));
}

// Starts the search for the text in the box. `replaceState` fires no `hashchange`, whose handler would overwrite the
// letters that the reader has typed in the meantime.
function searchByBox() {
  history.replaceState(null, "", searchLink(unescaped($("search").value)));
  searchByAddress();
}

async function refresh(loadData) {
  try {
    // A hidden page fetches nothing.
    if (!document.hidden && !tokenRefusal) await loadData().then(render);
  } finally {
    setTimeout(refresh, REFRESH_MS, loadData);
  }
}

$("search").addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(searchByBox, SEARCH_DELAY_MS);
});
// The form exists only because browsers expect one around a password field.
$("token-field").addEventListener("submit", (event) => event.preventDefault());
$("token").addEventListener("change", () => {
  setCellToken($("token").value);
  $("token").value = "";
  if (lookups["cell-keys"]) lookUp("cell-keys");
  render();
});
addEventListener("hashchange", () => {
  followLink();
  scrollTo(0, 0);
});
for (const button of document.querySelectorAll("button")) {
  const [, id, action] = button.id.match(/(.*)-(.*)/);
  button.addEventListener("click", () => {
    if (action === "read") lookUp(id);
    else if (action === "whole") lookups[id].showsWholeValue = true;
    else limits[id] = (limits[id] ?? ROWS_AT_FIRST) + ROWS_PER_CLICK;
    render();
  });
}
$("gossip").addEventListener("toggle", render);
addEventListener("resize", render);
followLink();
refresh(loadOwn);
refresh(loadCell);
