// The nodes' logs side by side: a row for each moment, a column for each node, and marks across all columns.

(() => {
  const { lines, names } = excerpt;
  if (!lines.some(isOutput)) return;
  byId("logs").hidden = byId("to-logs").hidden = false;

  const nodes = [...new Set(lines.map(line => line.node).filter(node => node !== null))];
  nodes.sort((one, two) => one.localeCompare(two, "en", { numeric: true }));
  const all = [...lines];
  if (scene.finding) {
    all.push({ seconds: scene.finding.time / 1e9, node: null, kind: "culprit", text: scene.finding.text });
    all.sort((one, two) => one.seconds - two.seconds);
  }

  // Output from before the first op can be long and rarely matters, so it is hidden unless the run ended there.
  const isStartup = line => line.seconds < 0 && line.kind !== "reported";
  const startup = byId("log-startup").querySelector("input");
  startup.checked = scene.timeline.ops.length === 0;
  byId("log-startup").hidden = !lines.some(isStartup);

  const box = byId("log-lines");
  const filter = byId("log-filter");
  box.style.setProperty("--nodes", nodes.length);
  let topic = null;
  // The selected operation's time span in seconds. The times of log lines are imprecise, so it has a margin.
  const MARGIN = 0.02;
  let span = null;

  function addRow(table, seconds, className) {
    const row = addHtml(table, "div", `row ${className}`);
    addHtml(row, "span", "time", `${seconds.toFixed(3)} s`);
    row.dataset.seconds = seconds;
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
    for (const name of ["time", ...nodes.map(node => names[node])]) addHtml(head, "span", "", name);

    let [current, shown, total] = [null, 0, 0];
    for (const line of all) {
      total += isOutput(line);
      if ((isOutput(line) && !isWanted(line)) || (isStartup(line) && !startup.checked)) continue;
      if (span !== null && (line.seconds < span.from - MARGIN || line.seconds > span.to + MARGIN)) continue;
      shown += isOutput(line);
      if (line.node === null) {
        addHtml(addRow(table, line.seconds, `across ${line.kind}`), "span", "", line.text);
        current = null;
        continue;
      }
      if (current === null || current.seconds !== line.seconds) {
        const row = addRow(table, line.seconds, "");
        const cells = nodes.map(node => {
          const cell = addHtml(row, "div", "cell");
          cell.dataset.node = names[node];
          return cell;
        });
        current = { seconds: line.seconds, cells };
      }
      const cell = current.cells[nodes.indexOf(line.node)];
      addHtml(cell, "p", toneOf(line), line.text.replace(TIMESTAMP, "")).title = line.text;
    }
    byId("log-count").textContent = shown === total ? counted(total, "line") : `${shown} of ${counted(total, "line")}`;
    if (span !== null) {
      const omits = lines.some(line => line.kind === "gap");
      if (omits || shown === 0) addHtml(table, "p", "gap", "This is an excerpt. nodes.log may have more lines from this time span.");
      box.scrollTop = 0;
      return;
    }

    const story = document.querySelector("main > .story .op");
    if (story) {
      const first = [...table.children].find(row => row.dataset.seconds >= story.dataset.ms / 1e3 - MARGIN);
      if (first) box.scrollTop += first.getBoundingClientRect().top - head.getBoundingClientRect().bottom;
      return;
    }
    // The cause comes before the finding, so the finding is shown near the bottom.
    const focus = box.querySelector(".culprit") ?? box.querySelector(".reported");
    if (focus) box.scrollTop += focus.getBoundingClientRect().top - box.getBoundingClientRect().top - box.clientHeight * 0.8;
  }

  for (const [label, pattern] of [["All", null], ["Elections", ELECTION], ["Warnings", WARNING]]) {
    if (pattern === ELECTION && !hasElections) continue;
    const button = addHtml(byId("log-topics"), "button", "", label);
    button.setAttribute("aria-pressed", pattern === topic);
    button.addEventListener("click", () => {
      topic = pattern;
      for (const other of byId("log-topics").children) other.setAttribute("aria-pressed", other === button);
      draw();
    });
  }

  addEventListener("select-op", ({ detail: { label, began, ended } }) => {
    span = { from: began / 1e9, to: (ended ?? Infinity) / 1e9 };
    const end = ended === null ? "the end" : seconds(ended, 3);
    byId("log-span").textContent = `${seconds(began, 3)} to ${end}: ${fitted(label, 260)} ×`;
    byId("log-span").hidden = false;
    draw();
    byId("logs").scrollIntoView();
  });
  byId("log-span").addEventListener("click", () => {
    span = null;
    byId("log-span").hidden = true;
    draw();
  });
  for (const row of document.querySelectorAll(".story .op")) {
    const [request, response] = row.parentElement.querySelectorAll(`[data-op="${row.dataset.op}"]`);
    const label = request.querySelector(".text").textContent;
    makeSelectable(row, { label, began: request.dataset.ms * 1e6, ended: response ? response.dataset.ms * 1e6 : null });
  }
  filter.addEventListener("input", draw);
  startup.addEventListener("change", draw);
  drawResponsively(draw);
})();
