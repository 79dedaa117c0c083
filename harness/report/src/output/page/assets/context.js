// The faults, leader changes and log lines that led up to the main finding, in the order of time.
// A story with log lines replaces them, because an invariant may be evaluated long after its cause.
if (scene.finding && !document.querySelector("main > .story .output") && (isTimed || excerpt.lines.length > 0)) {
  const [MAX_FAULTS, MAX_LEADERS, MAX_PROCESSES, MAX_ROWS] = [2, 2, 2, 10];
  // The harness sees a line a little after the node printed it. Both are in nanoseconds.
  const [LOG_DELAY, LOOKBACK] = [1.5e7, 3e9];

  const { time: end, text: headline, nodes } = scene.finding;
  const faults = injected.filter(fault => fault.began <= end).slice(-MAX_FAULTS);
  const begin = Math.min(end - LOOKBACK, ...faults.map(fault => fault.began));
  const isInPeriod = ({ time }) => time >= begin && time <= end + LOG_DELAY;

  const events = faults.flatMap(fault => [
    { time: fault.began, source: "fault", text: fault.label, kind: "mark" },
    { time: fault.healing ?? Infinity, source: "fault", text: `heal: ${fault.label}`, kind: "mark" },
  ]).filter(({ time }) => time <= end);
  for (const { time, node } of scene.leaders.filter(isInPeriod).slice(-MAX_LEADERS)) {
    events.push({ time, source: node, text: "is seen as the leader", kind: "leader" });
  }

  // Output from the shutdown only matters if that node failed during it.
  const shutdown = (excerpt.shutdown ?? Infinity) * 1e9;
  const isNoise = line => line.kind === "output" && line.time > shutdown && !(end > shutdown + LOG_DELAY && nodes.includes(line.node));
  const lines = excerpt.lines
    .filter(line => line.node !== null)
    .map(line => ({ ...line, time: line.seconds * 1e9, source: excerpt.names[line.node] }))
    .filter(line => isInPeriod(line) && !isNoise(line) && (line.seconds >= 0 || end === 0));
  events.push(...lines.filter(line => line.kind === "mark").slice(-MAX_PROCESSES));

  // The rest of the room goes to the most telling output, and then to the latest. A line that repeats is shown once,
  // and the figure above may already quote it.
  const quoted = document.querySelector("main > pre.figure")?.textContent ?? "";
  const output = lines.filter(line => isOutput(line) && !quoted.includes(line.text.trim()));
  const distinct = new Map(output.map(line => [`${line.node} ${line.text.replace(/\d+/g, "")}`, line]));
  const weight = line =>
    4 * (line.kind === "reported") + 2 * (isWarning(line) || (hasElections && ELECTION.test(line.text))) + nodes.includes(line.node);
  const best = new Set([...distinct.values()]
    .sort((one, two) => weight(one) - weight(two) || one.time - two.time)
    .slice(-Math.max(MAX_ROWS - 1 - events.length, 3)));
  events.push(...output.filter(line => best.has(line)));

  if (events.length > 0) {
    events.sort((one, two) => one.time - two.time);
    events.push({ time: end, source: "", text: headline, kind: "culprit" });
    const section = byId("context");
    section.hidden = false;
    addHtml(section, "h3", "", "Events and log lines before the finding");
    for (const event of events) {
      const row = addHtml(section, "div", `row ${toneOf(event)}`);
      addHtml(row, "span", "time", seconds(event.time, 3));
      addHtml(row, "span", "source", event.source);
      addTip(addHtml(row, "span", "text", event.text.replace(TIMESTAMP, "")), event.text);
    }
  }
}
