// The whole run over time: writes, reads, latency and errors on one time axis. Faults are bands behind the charts.
// Above them are the labels of the main finding, faults, changes of leader, lost writes and the longest outage.
if (scene.charts) {
  const container = byId("charts");
  const { columns, last, lost, outage } = scene.charts;
  const [LEFT, RIGHT] = [52, 16];
  const [TITLE, PLOT, GAP] = [22, 62, 10];
  const [LABEL_ROW, MAX_LABEL_ROWS] = [18, 8];

  const perSecond = count => count / (last / columns.length / 1e9);
  const hasReads = columns.some(column => column.reads.ok > 0);
  const hasErrors = columns.some(column => column.fail + column.info > 0);

  // A pause between two writes is worth a mark only if the chart has room to show it.
  const showsOutage = outage !== null && outage.to - outage.from >= Math.max(last / 40, 3e8);

  // A title is a list of words, each with the colour of what it names. Bars are stacked in the order of `bars`.
  const charts = [
    {
      title: [["writes", "ok"], [" per second"], ...(lost.count > 0 ? [[", "], ["lost later", "culprit"]] : [])],
      bars: { culprit: column => column.lost, ok: column => column.writes.ok - column.lost },
    },
    hasReads && { title: [["reads", "read"], [" per second"]], bars: { read: column => column.reads.ok } },
    {
      title: [["latency in ms: median, and p99 (faint)"]],
      points: { read: column => column.reads, ok: column => column.writes },
    },
    hasErrors && {
      title: [["failed", "fail"], [" and "], ["unknown", "info"], [" per second"]],
      bars: { fail: column => column.fail, info: column => column.info },
    },
  ].filter(Boolean);

  function abbreviated(number) {
    if (number >= 1e6) return `${+(number / 1e6).toFixed(1)}M`;
    if (number >= 1e4) return `${+(number / 1e3).toFixed(1)}k`;
    return String(+number.toPrecision(3));
  }

  // --- events ---

  // What is labelled above the charts, the most important first. Events without `to` are moments.
  function events() {
    const all = [];
    if (scene.finding) {
      const text = fitted(`${seconds(scene.finding.time, 1)}: ${scene.finding.text}`, Math.min(container.clientWidth - 8, 520));
      all.push({ text, paint: "culprit", from: scene.finding.time });
    }
    if (lost.count > 0) {
      all.push({ text: `${counted(lost.count, "write")} lost`, paint: "culprit", from: lost.times[0], ticks: lost.times });
    }
    if (showsOutage) {
      const text = `no write for ${((outage.to - outage.from) / 1e9).toFixed(1)} s`;
      all.push({ text, paint: "info", ...outage });
    }
    for (const fault of injected) {
      all.push({ text: fault.label, paint: "fault", from: fault.began, to: fault.ended ?? Infinity, isFault: true });
    }
    for (const { time, node } of scene.leaders) all.push({ text: `${node} leads`, paint: "ink", from: time });
    return all;
  }

  // Sets the place and row of each label, and returns the number of rows that are drawn.
  function placeLabels(all, x, width) {
    for (const event of all) {
      const textRoom = textWidth(event.text) + 4;
      event.left = Math.max(Math.min(x(event.from), width - textRoom), 0);
      event.right = Math.max(event.left + textRoom, x(event.to ?? event.ticks?.at(-1) ?? event.from));
    }
    return Math.min(assignRows(all), MAX_LABEL_ROWS);
  }

  function addEvent(svg, event, x, top, bottom) {
    const group = addSvg(svg, "g", { color: colour(event.paint) });
    const left = x(event.from);
    const hasLabel = event.row < MAX_LABEL_ROWS;
    const base = (event.row + 1) * LABEL_ROW;
    if (event.ticks) {
      const d = event.ticks.map(time => `M${x(time).toFixed(1)} ${base - 3}v6`).join("");
      addSvg(group, "path", { d, stroke: "currentColor", "stroke-width": 2 });
    } else if (event.to === undefined) {
      addSvg(group, "path", { d: `M${left} ${top}l-4 -7h8z`, fill: "currentColor" });
      addSvg(group, "path", { d: `M${left} ${top}V${bottom}`, stroke: "currentColor", "stroke-opacity": .5, "stroke-dasharray": "2 3" });
    } else {
      const width = Math.max(x(event.to) - left, 1.5);
      if (hasLabel) addSvg(group, "rect", { x: left, y: base - 2, width, height: 2, fill: "currentColor" });
      if (event.isFault) {
        addSvg(group, "rect", { x: left, y: top, width, height: bottom - top, fill: "currentColor", "fill-opacity": .11 });
      }
    }
    if (hasLabel) addSvg(group, "text", { x: event.left, y: base - 5, class: "note" }, event.text);
  }

  // --- charts ---

  function addScale(svg, ticks, y, width) {
    for (const tick of new Set(ticks)) {
      addSvg(svg, "line", { x1: LEFT, x2: width - RIGHT, y1: y(tick), y2: y(tick), stroke: colour("line") });
      addSvg(svg, "text", { x: LEFT - 7, y: y(tick) + 4, class: "axis", "text-anchor": "end" }, abbreviated(tick));
    }
  }

  function addBars(svg, bars, bottom, width) {
    const total = column => Object.values(bars).reduce((sum, count) => sum + count(column), 0);
    const high = roundUp(perSecond(Math.max(...columns.map(total))) || 1);
    addScale(svg, [0, high / 2, high], rate => bottom - rate / high * PLOT, width);

    const each = (width - LEFT - RIGHT) / columns.length;
    columns.forEach((column, place) => {
      let y = bottom;
      for (const [paint, count] of Object.entries(bars)) {
        if (count(column) === 0) continue;
        // Even one op among thousands is visible.
        const height = Math.max(perSecond(count(column)) / high * PLOT, 1.5);
        y -= height;
        addSvg(svg, "rect", { x: LEFT + place * each, y, width: each > 3 ? each - .7 : each, height, fill: colour(paint) });
      }
    });
  }

  // Latencies are points on a logarithmic scale. Lines would join what is seconds apart.
  function addPoints(svg, points, bottom, width) {
    const milliseconds = microseconds => Math.max(microseconds, 1) / 1e3;
    const measured = Object.values(points).flatMap(of => columns.map(of)).filter(series => series.ok > 0);
    if (measured.length === 0) return;
    const low = Math.floor(Math.log10(milliseconds(Math.min(...measured.map(series => series.p50)))));
    const high = Math.max(Math.ceil(Math.log10(milliseconds(Math.max(...measured.map(series => series.p99))))), low + 1);
    const y = latency => bottom - (Math.log10(latency) - low) / (high - low) * PLOT;
    addScale(svg, [low, Math.round((low + high) / 2), high].map(power => 10 ** power), y, width);

    const each = (width - LEFT - RIGHT) / columns.length;
    const r = clamp(each / 2, 1.2, 2.6);
    for (const [paint, of] of Object.entries(points)) {
      columns.map(of).forEach(({ ok, p50, p99 }, place) => {
        if (ok === 0) return;
        const point = { cx: LEFT + (place + .5) * each, r, fill: colour(paint) };
        if (p99 > p50) addSvg(svg, "circle", { ...point, cy: y(milliseconds(p99)), opacity: .3 });
        addSvg(svg, "circle", { ...point, cy: y(milliseconds(p50)) });
      });
    }
  }

  function addTimeAxis(svg, x, y, width) {
    // The clock of an imported history may count from 1970, which makes for long labels.
    const room = Math.max(textWidth(seconds(scene.start + last, 3)), 80);
    const step = roundUp(last / Math.max((width - LEFT - RIGHT) / room, 2));
    for (let tick = Math.ceil(scene.start / step); tick * step <= scene.start + last; tick++) {
      const text = `${+(tick * step / 1e9).toFixed(5)} s`;
      const left = Math.min(x(tick * step) - textWidth(text) / 2, width - textWidth(text));
      addSvg(svg, "text", { x: left, y, class: "axis" }, text);
    }
  }

  // What happened in the column at this share of the run.
  function describe(share) {
    const place = clamp(Math.floor(share * columns.length), 0, columns.length - 1);
    const [from, to] = [place, place + 1].map(edge => scene.start + edge * last / columns.length);
    const column = columns[place];
    const ms = microseconds => `${(microseconds / 1e3).toFixed(1)} ms`;
    const series = ({ ok, p50, p99 }, noun) => counted(ok, noun) + (ok > 0 ? `: median ${ms(p50)}, p99 ${ms(p99)}` : "");
    const faults = injected.filter(fault => fault.began <= to && (fault.ended ?? Infinity) >= from);
    const leaders = scene.leaders.filter(({ time }) => time >= from && time < to);
    return [
      `${seconds(from, 2)} to ${seconds(to, 2)}`,
      series(column.writes, "write"),
      ...(column.lost > 0 ? [`${column.lost} of these writes lost`] : []),
      series(column.reads, "read"),
      `${column.fail} failed, ${column.info} unknown`,
      ...faults.map(fault => fault.name),
      ...leaders.map(({ node }) => `${node} leads`),
    ].join("\n");
  }

  byId("over-time").hidden = byId("to-chart").hidden = false;
  drawResponsively(() => {
    const width = container.clientWidth;
    const plotWidth = width - LEFT - RIGHT;
    const x = time => LEFT + clamp((time - scene.start) / last, 0, 1) * plotWidth;
    const labelled = events();
    const top = placeLabels(labelled, x, width - 2) * LABEL_ROW + 12;
    const bottom = top + charts.length * (TITLE + PLOT + GAP) - GAP;

    container.replaceChildren();
    const description = "writes, reads, latency and errors over time";
    const svg = addSvg(container, "svg", { width, height: bottom + 26, role: "img", "aria-label": description });
    for (const event of labelled) addEvent(svg, event, x, top, bottom);
    charts.forEach(({ title, bars, points }, number) => {
      const chartTop = top + number * (TITLE + PLOT + GAP);
      const heading = addSvg(svg, "text", { x: LEFT + 4, y: chartTop + 15, class: "axis" });
      for (const [words, paint] of title) {
        addSvg(heading, "tspan", paint ? { fill: colour(paint), "font-weight": 700 } : {}, words);
      }
      if (bars) addBars(svg, bars, chartTop + TITLE + PLOT, width);
      if (points) addPoints(svg, points, chartTop + TITLE + PLOT, width);
    });
    addTimeAxis(svg, x, bottom + 19, width);
    addTip(svg, event => describe((event.clientX - svg.getBoundingClientRect().left - LEFT) / plotWidth));
  });
}
