// Who held one lock when: a row for each client, a bar for each hold, and a band wherever two overlap.
if (scene.locks) {
  const figure = byId("locks");
  const { key, all, holds } = scene.locks;
  const ROW = 30;
  const BAR = 20;
  const AXIS = 22;

  const when = moment => isTimed ? moment.time : moment.index;
  const processes = [...new Set(holds.map(hold => hold.process))];
  const overlapping = holds.filter(hold => hold.overlaps !== null);

  // The axis ends a little after the last end, so that a hold without an end is seen to go on.
  const first = when(holds[0].from);
  const latest = Math.max(...holds.map(hold => when(hold.to ?? hold.from)));
  const last = first + Math.max(latest - first, 1) * 1.04;
  const endOf = hold => hold.to === null ? last : when(hold.to);

  function addAxis(svg, x, width, height) {
    const unit = isTimed ? 1e9 : 1;
    const origin = isTimed ? scene.start : 0;
    const step = roundUp(Math.max((last - first) / Math.max((width - x(first)) / 110, 1), 1));
    const digits = clamp(-Math.floor(Math.log10(step / unit)), 0, 9);
    for (let tick = Math.ceil((first - origin) / step); origin + tick * step <= last; tick++) {
      const time = origin + tick * step;
      const text = isTimed ? seconds(time, digits) : `index ${time}`;
      const left = Math.min(x(time) - textWidth(text) / 2, width - textWidth(text));
      addSvg(svg, "line", { x1: x(time), x2: x(time), y1: 0, y2: height - AXIS, stroke: colour("line") });
      addSvg(svg, "text", { x: left, y: height - 6, class: "axis" }, text);
    }
  }

  function describe(hold) {
    const at = moment => isTimed ? `${seconds(moment.time, 3)} (index ${moment.index})` : `index ${moment.index}`;
    const other = hold.overlaps === null ? "" : `\nwhile ${holds[hold.overlaps].client} held it`;
    return `${hold.client} held the lock\nfrom ${at(hold.from)}\nto ${hold.to ? at(hold.to) : "the end"}${other}`;
  }

  function addHold(svg, hold, x, top) {
    const isOverlapped = overlapping.some(other => holds[other.overlaps] === hold);
    const paint = hold.overlaps !== null ? "culprit" : isOverlapped ? "needed" : "ok";
    const left = x(when(hold.from));
    const width = Math.max(x(endOf(hold)) - left, 3);
    const group = addSvg(svg, "g", {});
    addSvg(group, "rect", {
      x: left, y: top + (ROW - BAR) / 2, width, height: BAR, rx: 3,
      fill: colour(`${paint}-fill`), stroke: colour(paint), "stroke-width": 1.5,
    });
    const length = isTimed ? `held for ${((endOf(hold) - when(hold.from)) / 1e6).toFixed(0)} ms` : "held";
    const label = hold.to === null ? "never released" : length;
    if (textWidth(label) + 12 <= width) addSvg(group, "text", { x: left + 6, y: top + ROW / 2 + 4 }, label);
    addTip(group, describe(hold));
  }

  figure.hidden = false;
  drawResponsively(() => {
    figure.replaceChildren();
    const title = addHtml(figure, "h3", "", `Who held ${key === null ? "the lock" : key}`);
    const width = title.clientWidth;
    const height = processes.length * ROW + AXIS;
    const names = Math.max(...holds.map(hold => textWidth(hold.client))) + 12;
    const x = time => names + (time - first) / (last - first) * (width - names - 2);
    const svg = addSvg(figure, "svg", { width, height, role: "img", "aria-label": "the holds of the lock over time" });

    addAxis(svg, x, width, height);
    processes.forEach((process, row) => {
      addSvg(svg, "text", { x: 0, y: (row + .5) * ROW + 4, class: "axis" }, holds.find(hold => hold.process === process).client);
    });
    for (const hold of holds) addHold(svg, hold, x, processes.indexOf(hold.process) * ROW);
    for (const hold of overlapping) {
      const left = x(when(hold.from));
      const right = x(Math.min(endOf(hold), endOf(holds[hold.overlaps])));
      addSvg(svg, "rect", {
        x: left, y: 0, width: Math.max(right - left, 3), height: height - AXIS,
        fill: colour("culprit"), "fill-opacity": .16, "pointer-events": "none",
      });
    }
    const bands = overlapping.length > 0 ? " In the red bands, two clients held the lock." : "";
    const rule = "A hold lasts from the response to acquire until the client sends release.";
    addHtml(figure, "figcaption", "", `${rule}${bands} ${holds.length} of ${counted(all, "hold")} shown.`);
  });
}
