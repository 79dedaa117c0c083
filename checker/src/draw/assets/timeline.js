// The ops one by one: a lane for each client, and a place for each line on which a visible op begins or ends.
// Labels stay inside their bars, so none covers another. The bars of the contradiction are made wide enough for theirs.
if (scene.timeline.ops.length > 0) {
  const container = byId("timeline");
  const { ops: allOps, lanes: laneNames, pairs, needs, since, focus } = scene.timeline;
  const [LANE, BAR, PADDING] = [30, 20, 6];
  const [AXIS, FAULT_ROW] = [36, 18];

  // The distance between two places, in pixels: its limits, and the least with which the timeline opens.
  const [MIN_STEP, MAX_STEP, READABLE_STEP, DEFAULT_STEP] = [1, 160, 14, 48];

  // Where more lines than this are left out, the axis shows a break.
  const BREAK = 200;

  const OUTCOMES = ["ok", "fail", "info"];
  const isOpen = op => op.to === null || OUTCOMES[op.outcome] === "info";
  const isEvidence = op => op.needed || op.named;
  const evidence = allOps.filter(isEvidence);
  const decisive = evidence.find(op => op.culprit) ?? evidence.at(-1);
  const namesWidth = Math.min(Math.max(...["index", ...laneNames].map(textWidth)) + 20, container.clientWidth > 700 ? 240 : 140);
  const viewWidth = () => container.clientWidth - namesWidth;

  // A client gets a new process after each unknown outcome. Its processes share a lane, so such an op is drawn only up
  // to the client's next one. It keeps a lane of its own if it may matter that it took effect later.
  const latestInLane = new Map();
  for (const op of allOps) {
    const staysOpen = isOpen(op) && !scene.isApplication && (isEvidence(op) || op.order !== null);
    const lane = laneNames.indexOf(laneNames[op.lane]);
    const previous = latestInLane.get(lane);
    if (staysOpen && laneNames.lastIndexOf(laneNames[lane]) > op.lane) {
      op.lane = laneNames.push(laneNames[lane]) - 1;
      continue;
    }
    if (previous) previous.next = op.from;
    op.lane = lane;
    latestInLane.set(lane, op);
  }

  // Which ops can be shown, the fewest first. A scope that adds no op is not offered.
  const scopes = [
    { name: "Only the finding", ops: evidence },
    { name: "All operations on its key", ops: allOps.filter(op => !op.other) },
    { name: "All operations around it", ops: allOps },
  ].filter(({ ops }, number, all) => {
    const wider = all[number + 1];
    return wider === undefined || (ops.length > 0 && ops.length < wider.ops.length);
  });

  // What is on the screen. `floating` has the labels that follow the view along their bars.
  const view = { scope: scopes.length - 1, step: DEFAULT_STEP, axis: null, floating: [] };

  function labelOf(op) {
    if (op.name !== null) return `${op.name}: ${op.label}`;
    return op.key !== null && (op.other || !needs) ? `${op.key}: ${op.label}` : op.label;
  }

  // --- layout ---

  // Gives each line of these ops a place.
  function layOut(ops, step) {
    const times = new Map();
    for (const op of ops) {
      times.set(op.from, op.began);
      if (op.to !== null) times.set(op.to, op.ended);
    }
    const lines = [...times.keys()].sort((one, two) => one - two);
    // Long labels are cut, so that two ops of the contradiction fit into a wide view, and one into a narrow view.
    const mostRoom = Math.min(Math.max(viewWidth() * .42, 280), viewWidth() * .85);
    const roomFor = op => Math.min(textWidth(labelOf(op)) + 2 * PADDING + 1, mostRoom);
    const endingAt = new Map(evidence.filter(op => !isOpen(op)).map(op => [op.to, op]));

    const places = new Map();
    let x = 16 - step;
    lines.forEach((line, number) => {
      x += number > 0 && line - lines[number - 1] > BREAK ? 2 * step : step;
      const op = endingAt.get(line);
      if (op) x = Math.max(x, places.get(op.from) + roomFor(op));
      places.set(line, x);
    });
    const openEnds = evidence.filter(isOpen).map(op => places.get(op.from) + roomFor(op));
    const width = Math.max(x + 24, viewWidth() - 1, ...openEnds);

    // Other lines, such as those of faults, lie between their neighbours.
    function place(line) {
      if (places.has(line)) return places.get(line);
      const next = lines.findIndex(other => other > line);
      if (next <= 0) return next === 0 ? 0 : width;
      return (places.get(lines[next - 1]) + places.get(lines[next])) / 2;
    }
    return { lines, times, width, place };
  }

  // From the first to the last place of the contradiction.
  function extentOfEvidence({ place }) {
    const places = evidence.flatMap(op => [place(op.from), place(op.to ?? op.from)]);
    return [Math.min(...places), Math.max(...places)];
  }

  // The greatest readable step at which the whole contradiction is in view; undefined if there is none.
  function fittingStep(ops) {
    return [DEFAULT_STEP, 32, 22, READABLE_STEP].find(step => {
      const [from, to] = extentOfEvidence(layOut(ops, step));
      return to - from <= viewWidth() - 32;
    });
  }

  // The moments of a linearization: each op takes effect after the latest invocation of the ops up to it.
  function momentsOf(ops, { lines, width, place }) {
    const ordered = ops.filter(op => op.order !== null).sort((one, two) => one.order - two.order);
    const latest = new Map();
    const after = new Map();
    for (const op of ordered) {
      const line = Math.max(latest.get(op.key) ?? 0, op.from);
      latest.set(op.key, line);
      after.set(line, [...(after.get(line) ?? []), op]);
    }
    const moments = new Map();
    for (const [line, group] of after) {
      const next = lines[lines.indexOf(line) + 1];
      const room = (next === undefined ? width : place(next)) - place(line);
      group.forEach((op, number) => moments.set(op, place(line) + room * (number + 1) / (group.length + 1)));
    }
    return moments;
  }

  // The faults in the drawn part, each with room for its name.
  function visibleFaults({ lines, width, place }) {
    const visible = scene.faults.filter(fault => fault.from <= lines.at(-1) && (fault.to ?? Infinity) >= lines[0]);
    return visible.map(fault => {
      const [start, end] = [place(fault.from), fault.to === null ? width : place(fault.to)];
      const room = textWidth(fault.name) + 2 * PADDING;
      const left = Math.max(Math.min(start, width - room), 0);
      return { fault, start, end, left, right: Math.max(end, left + room) };
    });
  }

  // --- drawing ---

  function addFloatingLabel(parent, text, attributes, left, right) {
    const element = addSvg(parent, "text", { x: left + PADDING, ...attributes }, text);
    view.floating.push({ element, left: left + PADDING, right: right - PADDING - textWidth(text) });
  }

  function moveFloatingLabels() {
    for (const { element, left, right } of view.floating) {
      element.setAttribute("x", clamp(container.scrollLeft + PADDING, left, right));
    }
  }

  function addDefinitions(svg) {
    const definitions = addSvg(svg, "defs", {});
    const fade = addSvg(definitions, "linearGradient", { id: "fade" });
    addSvg(fade, "stop", { offset: 0, "stop-color": colour("info-fill") });
    addSvg(fade, "stop", { offset: 1, "stop-color": colour("info-fill"), "stop-opacity": 0 });
    const head = addSvg(definitions, "marker", {
      id: "head", viewBox: "0 0 8 8", refX: 7, refY: 4, markerWidth: 6, markerHeight: 6, orient: "auto",
    });
    addSvg(head, "path", { d: "M0 0L8 4L0 8z", fill: colour("needed") });
  }

  function addFault(svg, { fault, start, end, left, right, row }, height) {
    const band = addSvg(svg, "g", { color: colour("fault") });
    const box = { x: start, y: AXIS + row * FAULT_ROW, width: Math.max(end - start, 2), fill: "currentColor" };
    addSvg(band, "rect", { ...box, height: height - box.y, "fill-opacity": .1 });
    addSvg(band, "rect", { ...box, height: 2 });
    addFloatingLabel(band, fault.name, { y: box.y + 14, class: "note" }, left, right);
    addTip(band, fault.tip);
  }

  function addAxis(svg, { lines, times, width, place }, height) {
    let free = 0;
    lines.forEach((line, number) => {
      const x = place(line);
      if (number > 0 && line - lines[number - 1] > BREAK) {
        const d = `M${(place(lines[number - 1]) + x) / 2} ${AXIS}V${height}`;
        addSvg(svg, "path", { d, stroke: colour("line"), "stroke-width": 3, "stroke-dasharray": "1 5" });
      }
      const texts = isTimed ? [String(line), seconds(times.get(line), 3)] : [String(line)];
      const end = x + 4 + Math.max(...texts.map(textWidth));
      if (x < free || end > width) return;
      free = end + 16;
      addSvg(svg, "path", { d: `M${x} 4V${height}`, stroke: colour("line") });
      texts.forEach((text, row) => addSvg(svg, "text", { x: x + 4, y: 14 + 14 * row, class: "axis" }, text));
    });
    if (!decisive && focus !== null) {
      const x = place(focus) + view.step / 2;
      addSvg(svg, "path", { d: `M${x} ${AXIS}V${height}`, stroke: colour("culprit"), "stroke-width": 2, "stroke-dasharray": "6 4" });
      const attributes = { x: x - 5, y: height - 5, class: "note", color: colour("culprit"), "text-anchor": "end" };
      addSvg(svg, "text", attributes, fitted(scene.finding.text, x - 10));
    }
    if (since !== null && since >= lines[0]) {
      const x = Math.max(place(since) - 4, 1);
      addSvg(svg, "path", { d: `M${x} ${AXIS}V${height}`, stroke: colour("needed"), "stroke-dasharray": "6 4" });
      addSvg(svg, "text", { x: x + 5, y: height - 5, class: "axis" }, "earlier operations don’t matter");
    }
  }

  const paintOf = op => op.culprit ? "culprit" : op.needed ? "needed" : OUTCOMES[op.outcome];

  // A hold is a thick line from the answer to `acquire` to the invocation of `release`.
  function addHold(svg, op, { width, place }, middle) {
    const end = op.hold.to === null ? width : place(op.hold.to.index);
    const d = `M${place(op.to)} ${middle}H${end}`;
    addSvg(svg, "path", { d, stroke: colour(paintOf(op)), "stroke-width": 6, "stroke-opacity": .7 });
  }

  function addOp(svg, op, { width: fullWidth, place }, middle, moment) {
    const left = place(op.from);
    const openEnd = op.next === undefined ? fullWidth + 8 : place(op.next) - 2;
    const width = Math.max((isOpen(op) ? openEnd : place(op.to)) - left, 3);
    const paint = paintOf(op);
    const group = addSvg(svg, "g", { class: isEvidence(op) ? "evidence" : needs ? "dim" : "", "data-line": op.from });
    addSvg(group, "rect", {
      x: left, y: middle - BAR / 2, width, height: BAR, rx: 4,
      fill: paint === "info" ? "url(#fade)" : colour(`${paint}-fill`),
      stroke: colour(paint), "stroke-width": isEvidence(op) ? 2 : 1.2,
      "stroke-dasharray": OUTCOMES[op.outcome] === "ok" ? "none" : "4 3",
    });
    // An op with an unknown outcome may take effect later still. A stroke marks when its client gave up.
    if (isOpen(op) && op.to !== null) {
      addSvg(group, "path", { d: `M${place(op.to)} ${middle + 6}v8`, stroke: colour(paint), "stroke-width": 2 });
    }
    const right = Math.min(left + width, fullWidth);
    const text = fitted(labelOf(op), right - left - 2 * PADDING);
    if (text) addFloatingLabel(group, text, { y: middle + 4, class: isEvidence(op) ? "strong" : "" }, left, right);
    if (moment !== undefined) {
      addSvg(group, "circle", { cx: moment, cy: middle + BAR / 2, r: 3.4, fill: colour("ink"), stroke: colour("card") });
    }
    addTip(group, op.tip);
    makeSelectable(group, op);
  }

  // Joins two ops of which one had ended before the other began.
  function addArrow(svg, x1, y1, x2, y2) {
    const bend = Math.max(14, (x2 - x1) * .55);
    addSvg(svg, "path", {
      d: `M${x1} ${y1}C${x1 + bend} ${y1} ${x2 - bend} ${y2} ${x2 - 1} ${y2}`,
      fill: "none", stroke: colour("needed"), "stroke-width": 1.6, "marker-end": "url(#head)",
    });
  }

  function draw() {
    const { ops } = scopes[view.scope];
    const axis = layOut(ops, view.step);
    const lanes = [...new Set(ops.map(op => op.lane))].sort((one, two) => one - two);
    const faults = visibleFaults(axis);
    const top = AXIS + 4 + assignRows(faults) * FAULT_ROW;
    const height = top + lanes.length * LANE + 20;
    const middleOf = op => top + (lanes.indexOf(op.lane) + .5) * LANE;
    Object.assign(view, { axis, floating: [] });

    // The names are a picture of their own, which stays in place when the rest is scrolled.
    container.replaceChildren();
    const both = addHtml(container, "div");
    const names = addSvg(both, "svg", { class: "names", width: namesWidth, height });
    const svg = addSvg(both, "svg", { width: axis.width, height });
    addSvg(names, "text", { x: 10, y: 14, class: "axis" }, "index");
    if (isTimed) addSvg(names, "text", { x: 10, y: 28, class: "axis" }, "time");
    lanes.forEach((lane, row) => {
      const stripe = { y: top + row * LANE, width: "100%", height: LANE, fill: colour("lane") };
      if (row % 2 === 0) [names, svg].forEach(picture => addSvg(picture, "rect", stripe));
      addSvg(names, "text", { x: 10, y: stripe.y + LANE / 2 + 4, class: "axis" }, fitted(laneNames[lane], namesWidth - 16));
    });

    addDefinitions(svg);
    for (const fault of faults) addFault(svg, fault, height);
    addAxis(svg, axis, height);
    for (const op of ops.filter(op => op.hold !== null)) addHold(svg, op, axis, middleOf(op));
    for (const pair of pairs) {
      const [one, two] = pair.map(line => ops.find(op => op.from === line));
      if (one && two) addArrow(svg, axis.place(one.to), middleOf(one), axis.place(two.from), middleOf(two));
    }
    const moments = momentsOf(ops, axis);
    for (const op of ops) addOp(svg, op, axis, middleOf(op), moments.get(op));
    byId("scope").value = view.scope;
  }

  // --- moving the view ---

  function scrollTo(x) {
    container.scrollLeft = x - viewWidth() / 2;
    moveFloatingLabels();
  }

  // Shows the whole op, or its answer if it is too long.
  function goTo(op) {
    const bar = container.querySelector(`[data-line="${op.from}"] rect`).getBBox();
    container.scrollTop = bar.y - container.clientHeight / 2;
    const width = Math.min(bar.width, viewWidth() - 32);
    scrollTo(isOpen(op) ? bar.x + width / 2 : bar.x + bar.width - width / 2);
  }

  // Shows the whole contradiction if it fits, and otherwise its decisive op.
  function showScope(scope) {
    const step = decisive ? fittingStep(scopes[scope].ops) : DEFAULT_STEP;
    Object.assign(view, { scope, step: step ?? 2 * READABLE_STEP });
    draw();
    if (!decisive) return scrollTo(focus === null ? 0 : view.axis.place(focus) - viewWidth() / 4);
    goTo(decisive);
    const [from, to] = extentOfEvidence(view.axis);
    if (step !== undefined) scrollTo((from + to) / 2);
  }

  // Opens with as many ops as leave the contradiction in one view, but not with those of other keys.
  function reset() {
    const fits = ({ ops }) => !ops.some(op => op.other) && fittingStep(ops) !== undefined;
    showScope(decisive ? Math.max(scopes.findLastIndex(fits), 0) : scopes.length - 1);
  }

  function zoom(factor) {
    const centre = (container.scrollLeft + viewWidth() / 2) / view.axis.width;
    view.step = clamp(view.step * factor, MIN_STEP, MAX_STEP);
    draw();
    scrollTo(centre * view.axis.width);
  }

  // --- controls ---

  byId("zoom-in").onclick = () => zoom(1.4);
  byId("zoom-out").onclick = () => zoom(1 / 1.4);
  byId("zoom-all").onclick = () => zoom(viewWidth() / view.axis.width);
  byId("zoom-reset").onclick = reset;
  container.addEventListener("scroll", moveFloatingLabels);
  container.addEventListener("wheel", event => {
    if (!event.ctrlKey) return;
    event.preventDefault();
    zoom(event.deltaY < 0 ? 1.15 : 1 / 1.15);
  }, { passive: false });

  scopes.forEach(({ name }, number) => byId("scope").add(new Option(name, number)));
  byId("scope").hidden = scopes.length === 1;
  byId("scope").onchange = event => showScope(Number(event.target.value));

  for (const op of evidence) {
    addHtml(byId("jumps"), "button", "", op.name ?? fitted(op.label, 130)).onclick = () => goTo(op);
  }
  byId("jumps").hidden = evidence.length === 0;

  const isInLegend = {
    needed: needs,
    culprit: needs,
    hold: allOps.some(op => op.hold !== null),
    fault: scene.faults.length > 0,
    dot: allOps.some(op => op.order !== null),
  };
  for (const [name, isShown] of Object.entries(isInLegend)) byId("legend").querySelector(`.${name}`).hidden = !isShown;

  drawResponsively(reset);
}
