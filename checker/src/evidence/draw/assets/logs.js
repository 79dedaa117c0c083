// The nodes' logs side by side: a row for each moment, a column for each node, and marks across all columns.

(() => {
  const { lines, period } = scene.logs;
  if (!lines.some(line => line.kind === "output" || line.kind === "reported")) return;
  byId("logs").hidden = byId("to-logs").hidden = false;

  // A node's own timestamp repeats the first column, and needs much room. The line's title has it.
  const TIMESTAMP = /^\s*\[?\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:?\d\d| UTC)?\]?\s+/;
  const WARNING = /\b(warn|warning|error|err|fatal|critical|panic)\b/i;
  const ELECTION = /elect|leader|candidate|vote|primary|master|failover|promot/i;

  const nodes = [...new Set(lines.map(line => line.node).filter(node => node !== null))];
  nodes.sort((one, two) => one.localeCompare(two, "en", { numeric: true }));
  const all = [...lines];
  if (period) {
    if (period.from_s < period.to_s) {
      all.push({ seconds: period.from_s, node: null, kind: "needed", text: "the contradicted op begins" });
    }
    all.push({ seconds: period.to_s, node: null, kind: "culprit", text: period.text });
    all.sort((one, two) => one.seconds - two.seconds);
  }

  const box = byId("log-lines");
  const filter = byId("log-filter");
  box.style.setProperty("--nodes", nodes.length);
  let topic = null;

  function addRow(table, seconds, className) {
    const row = addHtml(table, "div", `row ${className}`);
    addHtml(row, "span", "time", `${seconds.toFixed(3)} s`);
    return row;
  }

  function draw() {
    const words = filter.value.toLowerCase().split("|").map(word => word.trim()).filter(word => word !== "");
    const isWanted = line =>
      (topic === null || topic.test(line.text)) &&
      (words.length === 0 || words.some(word => line.text.toLowerCase().includes(word)));
    box.replaceChildren();
    const table = addHtml(box, "div");
    const head = addHtml(table, "div", "row head");
    for (const name of ["time", ...nodes]) addHtml(head, "span", "", name);

    let [current, shown, total] = [null, 0, 0];
    for (const line of all) {
      const isOutput = line.kind === "output" || line.kind === "reported";
      total += isOutput;
      if (isOutput && !isWanted(line)) continue;
      shown += isOutput;
      if (line.node === null) {
        addHtml(addRow(table, line.seconds, `across ${line.kind}`), "span", "", line.text);
        current = null;
        continue;
      }
      if (current === null || current.seconds !== line.seconds) {
        const row = addRow(table, line.seconds, "");
        const cells = nodes.map(node => {
          const cell = addHtml(row, "div", "cell");
          cell.dataset.node = node;
          return cell;
        });
        current = { seconds: line.seconds, cells };
      }
      const tone = line.kind === "output" && WARNING.test(line.text.slice(0, 80)) ? "warning" : line.kind;
      const cell = current.cells[nodes.indexOf(line.node)];
      addHtml(cell, "p", tone, line.text.replace(TIMESTAMP, "")).title = line.text;
    }
    byId("log-count").textContent = shown === total ? counted(total, "line") : `${shown} of ${counted(total, "line")}`;

    // The cause comes before the contradiction, so that is shown near the bottom.
    const focus = box.querySelector(".culprit") ?? box.querySelector(".reported");
    if (focus) box.scrollTop += focus.getBoundingClientRect().top - box.getBoundingClientRect().top - box.clientHeight * 0.8;
  }

  for (const [label, pattern] of [["All", null], ["Elections", ELECTION], ["Warnings", WARNING]]) {
    const button = addHtml(byId("log-topics"), "button", "", label);
    button.setAttribute("aria-pressed", pattern === topic);
    button.addEventListener("click", () => {
      topic = pattern;
      for (const other of byId("log-topics").children) other.setAttribute("aria-pressed", other === button);
      draw();
    });
  }
  filter.addEventListener("input", draw);
  drawResponsively(draw);
})();
