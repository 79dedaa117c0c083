// A cycle of transactions as a graph. The browser lays out cards and labels in a grid, so none covers another.
// The arrows are drawn afterwards, between the measured boxes.
if (scene.cycle) {
  const figure = byId("cycle");
  figure.hidden = false;

  // The least width for two columns of cards, and the distance of a vertical arrow from the left edge of its cards.
  const TWO_COLUMNS = 640;
  const INSET = 28;

  // Neighbouring arrows differ in colour, and the steps that cause an arrow have its colour.
  const arrowClass = (arrow, count) => `arrow-${arrow === count - 1 && count % 2 === 1 ? 2 : arrow % 2}`;

  function addCard(graph, transaction, count, area) {
    const card = addHtml(graph, "div", "transaction");
    card.style.gridArea = area;
    addHtml(card, "b", "", transaction.name);
    addHtml(card, "span", "", transaction.client);
    for (const { text, arrow } of transaction.steps) {
      addHtml(card, "code", arrow === null ? "" : arrowClass(arrow, count), text);
    }
    return card;
  }

  // Clockwise: T1 at the top left, then down the right column and up the left one.
  function cellOf(number, count) {
    const rows = Math.ceil(count / 2);
    if (number === 0) return { row: 1, column: 1 };
    if (number <= rows) return { row: 2 * number - 1, column: 3 };
    return { row: 2 * (count - number) + 1, column: 1 };
  }

  // Each layout returns, for each arrow, its label and a function from the measured boxes to its corners.
  function layOutRing(graph, cells) {
    const gaps = new Map();
    return cells.map((cell, number) => {
      const next = cells[(number + 1) % cells.length];
      if (cell.column === next.column) {
        const label = addHtml(graph, "div", "because beside");
        label.style.gridArea = `${(cell.row + next.row) / 2} / ${cell.column}`;
        return { label, route: vertical };
      }
      if (!gaps.has(cell.row)) gaps.set(cell.row, addHtml(graph, "div", "between"));
      gaps.get(cell.row).style.gridArea = `${cell.row} / 2`;
      const label = addHtml(gaps.get(cell.row), "div", "because");
      return { label, route: cell.row === next.row ? horizontal : leftAndUp };
    });
  }

  function layOutColumn(graph, cells) {
    return cells.map((cell, number) => {
      const label = addHtml(graph, "div", "because beside");
      label.style.gridArea = `${cell.row + 1} / 1`;
      return { label, route: number < cells.length - 1 ? vertical : backToTop };
    });
  }

  function horizontal(from, to, label) {
    const [start, end] = from.left < to.left ? [from.right, to.left] : [from.left, to.right];
    return [[start, label.bottom], [end, label.bottom]];
  }

  function vertical(from, to) {
    const [start, end] = from.top < to.top ? [from.bottom, to.top] : [from.top, to.bottom];
    return [[from.left + INSET, start], [from.left + INSET, end]];
  }

  function leftAndUp(from, to, label) {
    return [[from.left, label.bottom], [to.left + INSET, label.bottom], [to.left + INSET, to.bottom]];
  }

  function backToTop(from, to, label) {
    const [x, low, high] = [from.left + INSET, (label.top + label.bottom) / 2, to.top + INSET];
    return [[x, from.bottom], [x, low], [2, low], [2, high], [to.left, high]];
  }

  function addArrow(svg, corners, className, isDashed) {
    const [[beforeX, beforeY], [x, y]] = corners.slice(-2);
    const [dx, dy] = [Math.sign(x - beforeX), Math.sign(y - beforeY)];
    const arrow = addSvg(svg, "g", { class: className });
    // The line stops inside the head, to leave its tip sharp.
    const points = [...corners.slice(0, -1), [x - 10 * dx, y - 10 * dy]].join(" ");
    addSvg(arrow, "polyline", {
      points, fill: "none", stroke: "currentColor", "stroke-width": 2, "stroke-linejoin": "round",
      "stroke-dasharray": isDashed ? "6 5" : "none",
    });
    const turn = Math.atan2(dy, dx) * 180 / Math.PI;
    addSvg(arrow, "path", { d: "M-1 0l-12 -6v12z", fill: "currentColor", transform: `translate(${x} ${y}) rotate(${turn})` });
  }

  function addGraph(cycle) {
    const count = cycle.length;
    const isRing = figure.clientWidth >= TWO_COLUMNS;
    const graph = addHtml(figure, "div", isRing ? "graph" : "graph column");
    const cells = cycle.map((_, number) => isRing ? cellOf(number, count) : { row: 2 * number + 1, column: 1 });
    const cards = cells.map(({ row, column }, number) => addCard(graph, cycle[number], count, `${row} / ${column}`));
    const arrows = isRing ? layOutRing(graph, cells) : layOutColumn(graph, cells);
    arrows.forEach(({ label }, number) => {
      label.classList.add(arrowClass(number, count));
      label.textContent = (cycle[number].is_assumed ? "if " : "") + cycle[number].because;
    });

    const origin = graph.getBoundingClientRect();
    const measure = element => {
      const { left, top, width, height } = element.getBoundingClientRect();
      return new DOMRect(left - origin.left, top - origin.top, width, height);
    };
    const svg = addSvg(graph, "svg", { "aria-hidden": true });
    arrows.forEach(({ label, route }, number) => {
      const corners = route(...[cards[number], cards[(number + 1) % count], label].map(measure));
      const { is_assumed: isAssumed, why } = cycle[number];
      addArrow(svg, corners, arrowClass(number, count), isAssumed || why === "omitted");
    });
  }

  drawResponsively(() => {
    const { premise, cycles, omitted } = scene.cycle;
    figure.replaceChildren();
    if (premise !== null) addHtml(figure, "h3", "", `${premise}.`);
    cycles.forEach((cycle, number) => {
      if (cycle[0].is_assumed) addHtml(figure, "h4", "", `Case ${number + 1} of ${cycles.length + omitted}`);
      addGraph(cycle);
    });
    addHtml(figure, "figcaption", "", "An arrow points to a transaction that must come later. No order satisfies all arrows of a cycle.");
  });
}
