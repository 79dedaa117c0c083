"use strict";
// Helpers for all figures. Text from a history is only ever set as `textContent`.

const scene = JSON.parse(document.getElementById("scene").textContent);
const byId = id => document.getElementById(id);
const colour = name => `var(--${name})`;
const clamp = (value, low, high) => Math.max(low, Math.min(value, high));

// The faults, without the times in which the nemesis only waited.
const injected = scene.faults.filter(fault => !fault.awaits);

// Formats without times have the numbers of the lines instead.
const isTimed = scene.charts !== null;

function addHtml(parent, name, className, text) {
  const element = parent.appendChild(document.createElement(name));
  if (className) element.className = className;
  if (text !== undefined) element.textContent = text;
  return element;
}

function addSvg(parent, name, attributes, text) {
  const element = parent.appendChild(document.createElementNS("http://www.w3.org/2000/svg", name));
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  if (text !== undefined) element.textContent = text;
  return element;
}

// Draws a figure now, and again whenever the width of the page changes.
function drawResponsively(draw) {
  const main = document.querySelector("main");
  let width = main.clientWidth;
  draw();
  new ResizeObserver(() => {
    if (main.clientWidth === width) return;
    width = main.clientWidth;
    draw();
  }).observe(main);
}

// --- text ---

const ruler = document.createElement("canvas").getContext("2d");
ruler.font = `bold 12px ${getComputedStyle(document.body).getPropertyValue("--mono")}`;

// The width of a text in a figure. No class of text is wider than the measured one.
const textWidth = text => ruler.measureText(text).width;

// As much of a text as fits into a width; empty if that is too little to be read.
function fitted(text, width) {
  if (textWidth(text) <= width) return text;
  const letters = [...text].slice(0, Math.max(Math.floor(width / textWidth("0")), 0));
  while (letters.length > 0 && textWidth(letters.join("") + "…") > width) letters.pop();
  return letters.length < 3 ? "" : letters.join("") + "…";
}

// A time of the history, counted from its first op.
function seconds(time, digits) {
  return `${(time / 1e9).toFixed(digits)} s`;
}

const counted = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;

// Gives each label the first row in which it covers no other, and returns the number of rows.
function assignRows(labels) {
  const GAP = 8;
  const rows = [];
  for (const label of labels) {
    const isApart = other => other.right + GAP <= label.left || label.right + GAP <= other.left;
    label.row = rows.findIndex(row => row.every(isApart));
    if (label.row < 0) label.row = rows.push([]) - 1;
    rows[label.row].push(label);
  }
  return rows.length;
}

// The smallest of 1, 2, 5, 10, 20, … times a power of ten that is at least this value.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].map(factor => factor * power).find(round => round >= value);
}

// --- selection ---

// Makes a click on an operation send its time span to the sections that follow the selection, if there are any.
// `ended` is null if the operation never completed.
function makeSelectable(element, { label, began, ended }) {
  if (!document.querySelector(".follows-selection")) return;
  element.classList.add("selectable");
  element.addEventListener("click", () => dispatchEvent(new CustomEvent("select-op", { detail: { label, began, ended } })));
}

// --- tooltips ---

function showTip(event, text) {
  const tip = byId("tip");
  tip.textContent = text;
  tip.hidden = false;
  tip.style.left = `${clamp(event.clientX + 14, 4, innerWidth - tip.offsetWidth - 8)}px`;
  tip.style.top = `${clamp(event.clientY + 16, 4, innerHeight - tip.offsetHeight - 8)}px`;
}

// `text` can also be a function of the mouse event.
function addTip(element, text) {
  element.addEventListener("mousemove", event => showTip(event, typeof text === "function" ? text(event) : text));
  element.addEventListener("mouseleave", () => { byId("tip").hidden = true; });
}
