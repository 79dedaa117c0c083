"use strict";
// Reads and classifies the lines of the nodes' logs. These scripts also use the helpers of the checker's figures.

const excerpt = byId("log-data") ? JSON.parse(byId("log-data").textContent) : { lines: [], names: {} };

// A node's own timestamp repeats the harness's, and needs much room. The hover text has the whole line.
const DATE = /\[?\d{4}[-/]\d\d[-/]\d\d[T ]|\d+:[A-Z] \d\d \w{3} \d{4} /; // ISO 8601, or the format of Redis
const TIME = /\d\d:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:?\d\d| UTC)?\]?/;
const TIMESTAMP = new RegExp(`^\\s*(${DATE.source})${TIME.source}\\s+`);
const WARNING = /\b(warn|warning|error|err|fatal|critical|panic)\b/i;
const ELECTION = /\belect|leader|candidate|vote|primary|master|failover|promot/i;

const isOutput = line => line.kind === "output" || line.kind === "reported";
const isWarning = line => WARNING.test(line.text.slice(0, 80));
const toneOf = line => line.kind === "output" && isWarning(line) ? "warning" : line.kind;

// Words such as "primary" mean something else in an application without a leader.
const hasElections = !scene.isApplication || scene.leaders.length > 0;
