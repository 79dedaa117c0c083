// The whole history as a strip, with a frame around the part that the timeline shows.
if (scene.timeline.ops.length > 0) drawResponsively(() => {
  byId("ops").hidden = byId("to-ops").hidden = false;
  const container = byId("overview");
  const { density, lines, window: [firstDrawn, lastDrawn], focus, caption } = scene.timeline;
  const HEIGHT = 46;

  container.replaceChildren();
  const text = addHtml(container, "p", "", caption);
  const width = text.clientWidth;
  const svg = addSvg(container, "svg", { width, height: HEIGHT });
  container.append(text);
  const x = line => line / Math.max(lines, 1) * width;

  for (const fault of scene.faults) {
    const bandWidth = Math.max(x(fault.to ?? lines) - x(fault.from), 1.5);
    const band = { x: x(fault.from), width: bandWidth, height: HEIGHT, fill: colour("fault"), "fill-opacity": .16 };
    addTip(addSvg(svg, "rect", band), fault.tip);
  }

  const most = Math.max(1, ...density.map(([ok, fail, info]) => ok + fail + info));
  const each = width / density.length;
  const bars = addSvg(svg, "g", { "fill-opacity": .7, "pointer-events": "none" });
  density.forEach(([ok, fail, info], place) => {
    let y = HEIGHT;
    for (const [paint, count] of Object.entries({ ok, info, fail })) {
      const height = count / most * (HEIGHT - 10);
      y -= height;
      if (count > 0) addSvg(bars, "rect", { x: place * each, y, width: Math.max(each - .6, .6), height, fill: colour(paint) });
    }
  });

  const frameWidth = Math.max(x(lastDrawn) - x(firstDrawn), 3);
  addSvg(svg, "rect", {
    x: Math.min(x(firstDrawn), width - frameWidth - 1) + .5, y: .5, width: frameWidth, height: HEIGHT - 1, rx: 2,
    fill: "none", stroke: colour("ink"), "stroke-width": 1.5,
  });
  if (focus !== null) addSvg(svg, "path", { d: `M${x(focus)} 9l-5 -9h10z`, fill: colour("culprit") });
});
