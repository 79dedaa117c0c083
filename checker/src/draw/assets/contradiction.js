// The ops of the contradiction, below the faults and leaders of their time. Each has a row in a grid, and each moment at
// which something begins or ends has a column. So the figure shows only the order of events: an op may take a
// millisecond, and the next one may come a minute later.
if (byId("contradiction")) {
  const figure = byId("contradiction");
  const { ops, omitted } = scene.contradiction;
  const [MAX_FAULTS, MAX_LEADERS] = [3, 2];

  // A moment is a time and the index of a line in the history. The index decides if the times are equal or missing.
  const moment = (time, index) => ({ time, index });
  const compare = (one, two) => (isTimed && one.time - two.time) || one.index - two.index;
  const when = ({ time, index }, digits) => isTimed ? seconds(time, digits) : `index ${index}`;

  function opBar({ from, to, name, label, failed, culprit, tip }) {
    const isOpen = to === null;
    const time = isOpen ? `from ${when(from, 3)}, outcome unknown` : `${when(from, 3)} to ${when(to, 3)}${failed ? ", failed" : ""}`;
    const text = name === null ? label : `${name}: ${label}`;
    return { from, to, text, time, tip, paint: culprit ? "culprit" : "needed", isOpen, isOp: true };
  }

  function faultBar(fault) {
    const from = moment(fault.began, fault.from);
    const to = fault.to === null ? null : moment(fault.healing, fault.to);
    const time = to === null ? `from ${when(from, 2)}` : `${when(from, 2)} to ${when(to, 2)}`;
    return { from, to, text: fault.label, time, tip: fault.tip, paint: "fault" };
  }

  function leaderBars(first, last) {
    const changes = scene.leaders.filter(({ time }) => time >= first.time && time <= last.time).slice(-MAX_LEADERS);
    const moments = changes.map(({ time }) => moment(time, 0));
    return changes.map(({ node }, number) => {
      const from = moments[number];
      return { from, to: moments[number + 1] ?? null, text: `${node} is the leader`, time: `from ${when(from, 2)}`, paint: "leader" };
    });
  }

  const opRows = ops.map(op => ({ name: op.client, bars: [opBar(op)] }));

  // A fault may do its damage long before a client notices, so the last one before the ops counts too.
  const opMoments = opRows.flatMap(({ bars: [bar] }) => [bar.from, bar.to ?? bar.from]).sort(compare);
  const [first, last] = [opMoments[0], opMoments.at(-1)];
  const begun = injected.map(faultBar).filter(bar => compare(bar.from, last) <= 0);
  const active = begun.filter(bar => bar.to === null || compare(bar.to, first) >= 0);
  if (active.length > MAX_FAULTS) active.splice(1, active.length - MAX_FAULTS);
  const faults = active.length > 0 ? active : begun.slice(-1);
  const leaders = leaderBars([first, ...faults.map(bar => bar.from)].sort(compare)[0], last);
  const rows = [
    ...faults.map(bar => ({ name: "fault", bars: [bar] })),
    ...(leaders.length > 0 ? [{ name: "leader", bars: leaders }] : []),
    ...opRows,
  ];

  // The first column has the names. The last one is for bars that last beyond the ops.
  const moments = rows.flatMap(row => row.bars).flatMap(bar => [bar.from, bar.to]);
  const columns = [...new Set(moments.filter(at => at !== null && compare(at, last) <= 0))].sort(compare);
  const columnOf = at => columns.includes(at) ? columns.indexOf(at) + 2 : columns.length + 2;

  figure.hidden = false;
  const grid = addHtml(addHtml(figure, "div", "scroll"), "div", "grid");
  grid.style.setProperty("--moments", columns.length);
  for (const { name, bars } of rows) {
    const row = addHtml(grid, "div", "lane");
    addHtml(row, "span", "name", name);
    for (const { from, to, text, time, tip, paint, isOpen, isOp } of bars) {
      const bar = addHtml(row, "div", `bar ${paint}`);
      bar.classList.toggle("open", isOpen === true);
      bar.classList.toggle("endless", !columns.includes(to));
      bar.style.gridColumn = `${columnOf(from)} / ${columnOf(to)}`;
      addHtml(bar, "b", "", text);
      addHtml(bar, "small", "", time);
      if (tip) addTip(bar, tip);
      if (isOp) makeSelectable(bar, { label: text, began: from.time, ended: to?.time ?? null });
    }
  }
  const sentences = ["Time runs from left to right, and is not to scale."];
  if (ops.some(op => op.culprit)) sentences.push("The red operation shows the violation.");
  if (omitted > 0) sentences.push(`The timeline below has ${counted(omitted, "more operation")}.`);
  addHtml(figure, "figcaption", "", sentences.join(" "));
}
