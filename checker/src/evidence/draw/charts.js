// --- the whole run over time -------------------------------------------------------------------------

// Three charts with one time axis: throughput, latency, errors. Faults are bands behind all of them, and changes of
// leadership are marks above them.
function draw_run() {
  const at = document.getElementById("run"), run = scene.run;
  if (!run) { at.parentElement.remove(); return; }
  const LEFT = 58, RIGHT = 12, GAP = 30, TALL = 84, LETTER = 6.7, LINE = 13, MOST_LINES = 8;
  const width = Math.max(at.clientWidth, 260), plot = width - LEFT - RIGHT;
  const columns = run.columns, each = run.last / columns.length / 1e9, total = run.last / 1e9;
  const x = seconds => LEFT + Math.min(Math.max(seconds / total, 0), 1) * plot;
  const rate = count => count / each;
  const charts = [
    { name: [["ok per second"]], of: column => [rate(column[0])], colours: ["ok"], area: true },
    { name: [["latency in ms: "], ["p50", "ok"], [" "], ["p99", "needed"]], of: column => [column[3], column[4]].map(us => us === null ? null : us / 1e3), colours: ["ok", "needed"], log: true },
    { name: [["failed", "fail"], [" and "], ["unknown", "info"], [" per second"]], of: column => [rate(column[1]), rate(column[2])], colours: ["fail", "info"], bars: true },
  ];
  // The names of faults begin above their bands, each in the first line that is free there.
  const lines = [], labels = [];
  for (const fault of scene.faults) {
    if (fault.began === undefined || fault.awaits) continue;
    const { label } = fault, wide = label.length * LETTER, from = Math.min(x((fault.began - scene.start) / 1e9), width - wide);
    const free = lines.findIndex(end => end <= from), line = free < 0 ? lines.length : free;
    if (line >= MOST_LINES) continue;
    lines[line] = from + wide + LETTER;
    labels.push({ label, from, line });
  }
  const TOP = 22 + LINE * Math.max(lines.length, 1);
  const height = TOP + charts.length * (TALL + GAP);
  const svg = node("svg", { width, height, role: "img", "aria-label": "throughput, latency and errors over time" });
  for (const { label, from, line } of labels) node("text", { x: from, y: 12 + LINE * line, class: "fault" }, svg, label);
  const short = number => number >= 1e6 ? (number / 1e6).toFixed(1) + "M" : number >= 1e4 ? Math.round(number / 1e3) + "k" : number >= 10 ? String(Math.round(number)) : String(+number.toPrecision(2));
  const nice = most => { const size = 10 ** Math.floor(Math.log10(most)); return [1, 2, 5, 10].map(step => step * size).find(step => step >= most); };

  for (const fault of scene.faults) {
    if (fault.began === undefined || fault.awaits) continue;
    const from = x((fault.began - scene.start) / 1e9), to = x(fault.ended === null ? total : (fault.ended - scene.start) / 1e9);
    const band = node("rect", { x: from, y: TOP - 6, width: Math.max(to - from, 1.5), height: height - TOP - GAP + 12, fill: css("fault"), "fill-opacity": .16 }, svg);
    hover(band, `${fault.name}\n${seconds(fault.began)} to ${fault.ended === null ? "the end" : seconds(fault.ended)}`);
  }
  for (const { seconds: when, leader } of scene.leaders) {
    const place = x(when), mark = node("g", {}, svg);
    node("line", { x1: place, x2: place, y1: TOP - 6, y2: height - GAP + 6, stroke: css("ink"), "stroke-opacity": .28, "stroke-dasharray": "2 3" }, mark);
    node("path", { d: `M${place} ${TOP - 6}l-5 -9h10z`, fill: css("ink") }, mark);
    hover(mark, `${leader} leads from ${when.toFixed(2)} s`);
  }
  charts.forEach((chart, number) => {
    const bottom = TOP + number * (TALL + GAP) + TALL, values = columns.map(chart.of);
    const all = values.flat().filter(value => value !== null && value > 0);
    const most = all.length ? Math.max(...all) : 1, least = all.length ? Math.min(...all) : 1;
    const low = chart.log ? 10 ** Math.floor(Math.log10(least)) : 0;
    const high = chart.log ? Math.max(10 ** Math.ceil(Math.log10(most)), low * 10) : nice(most);
    const share = value => chart.log ? Math.log10(Math.max(value, low) / low) / Math.log10(high / low) : value / high;
    const y = value => bottom - share(value) * (TALL - 16);
    const ticks = chart.log ? [low, Math.sqrt(low * high), high].map(tick => 10 ** Math.round(Math.log10(tick))) : [0, high / 2, high];
    for (const tick of new Set(ticks)) {
      node("line", { x1: LEFT, x2: width - RIGHT, y1: y(tick), y2: y(tick), stroke: css("line") }, svg);
      node("text", { x: LEFT - 7, y: y(tick) + 4, class: "axis", "text-anchor": "end" }, svg, short(tick));
    }
    const title = node("text", { x: LEFT, y: bottom - TALL + 8, class: "axis" }, svg);
    for (const [word, colour] of chart.name) node("tspan", colour ? { fill: css(colour), "font-weight": 700 } : {}, title, word);
    const wide = plot / columns.length, middle = place => LEFT + (place + .5) * wide;
    if (chart.bars) {
      values.forEach((both, place) => {
        let base = bottom;
        both.forEach((value, which) => {
          const tall = share(value) * (TALL - 16);
          base -= tall;
          if (value) node("rect", { x: LEFT + place * wide, y: base, width: Math.max(wide - .4, .8), height: tall, fill: css(chart.colours[which]) }, svg);
        });
      });
      return;
    }
    chart.colours.forEach((colour, which) => {
      let path = "", pen = false;
      values.forEach((both, place) => {
        const value = both[which];
        if (value === null) { pen = false; return; }
        path += `${pen ? "L" : "M"}${middle(place).toFixed(1)} ${y(value).toFixed(1)}`; pen = true;
      });
      if (chart.area && path) node("path", { d: `${path}V${bottom}H${middle(0)}z`, fill: css(colour), "fill-opacity": .14 }, svg);
      node("path", { d: path || "M0 0", fill: "none", stroke: css(colour), "stroke-width": 1.6, "stroke-linejoin": "round" }, svg);
    });
  });
  const steps = [.1, .2, .5, 1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1800, 3600, 7200, 14400, 43200, 86400];
  const step = steps.find(step => total / step <= Math.max(plot / 70, 2)) ?? 864000;
  for (let time = 0; time <= total; time += step) {
    node("text", { x: x(time), y: height - 8, class: "axis", "text-anchor": "middle" }, svg, `${+time.toFixed(1)} s`);
  }
  const ruler = node("line", { y1: TOP - 6, y2: height - GAP + 6, stroke: css("soft"), "pointer-events": "none", visibility: "hidden" }, svg);
  svg.addEventListener("mousemove", event => {
    const place = Math.floor((event.clientX - svg.getBoundingClientRect().left - LEFT) / plot * columns.length);
    const column = columns[place];
    ruler.setAttribute("visibility", column ? "visible" : "hidden");
    if (!column || event.target.closest("g, rect[fill-opacity]")) return;
    const here = LEFT + (place + .5) / columns.length * plot;
    ruler.setAttribute("x1", here); ruler.setAttribute("x2", here);
    const [ok, fail, info, half, most] = column, ms = us => us === null ? "–" : (us / 1e3).toFixed(1) + " ms";
    show_tip(event, `${(place * each).toFixed(2)} s to ${((place + 1) * each).toFixed(2)} s\n${ok} ok, ${fail} failed, ${info} unknown\np50 ${ms(half)}, p99 ${ms(most)}`);
  });
  svg.addEventListener("mouseleave", () => { ruler.setAttribute("visibility", "hidden"); tip.style.display = "none"; });
  at.replaceChildren(svg);
}
draw_run();
addEventListener("resize", draw_run);
