// A reporter for `node --test` that tells Reenact about each case. `lines.rs` reads the events.
const { appendFileSync } = require("node:fs");
const { relative } = require("node:path");

function write(...fields) {
  const plain = (field) => String(field).replaceAll("\t", "\x1f").replaceAll("\n", "\x1e");
  appendFileSync(`${__dirname}/cases`, `${fields.map(plain).join("\t")}\n`);
}

// Earlier releases do not say when a case ends, only what its result is.
const [major, minor] = process.versions.node.split(".").map(Number);
const reportsEnds = major > 21 || (major === 20 && minor >= 13);

// For each file, the names of the cases around the last one that has begun, and around the last one that is reported.
const begun = new Map();
const reported = new Map();
const running = new Map();
const counts = new Map();

function enter(stacks, { file = "", nesting, name }) {
  const outer = (stacks.get(file) ?? []).slice(0, nesting);
  stacks.set(file, [...outer, name]);
}

function fullName(stacks, { file = "", nesting, name }) {
  const path = relative(".", file.replace(/^file:\/\//, ""));
  const isFile = nesting === 0 && relative(".", name) === path;
  return isFile ? path : [path, ...(stacks.get(file) ?? []).slice(0, nesting), name].join(" > ");
}

function result(type, data) {
  const error = data.details?.error;
  if (error?.failureType === "subtestsFailed" || (type === "test:pass" && data.details?.type === "suite")) return;
  const name = fullName(reported, data);
  const count = (counts.get(name) ?? 0) + 1;
  counts.set(name, count);
  const is = (mark) => data[mark] !== undefined && data[mark] !== false;
  const outcome = is("skip") ? "skipped" : is("todo") ? "tolerated" : type === "test:pass" ? "passed" : "failed";
  write(outcome, count > 1 ? `${name} #${count}` : name, error?.cause?.stack ?? error?.message ?? "");
}

module.exports = async function* (events) {
  for await (const { type, data } of events) {
    const key = () => JSON.stringify([data.file, data.line, data.column, data.nesting, data.name]);
    if (type === "test:dequeue" && reportsEnds) {
      enter(begun, data);
      running.set(key(), fullName(begun, data));
      write("start", running.get(key()));
    } else if (type === "test:complete" && running.has(key())) {
      write("end", running.get(key()));
    } else if (type === "test:start") {
      enter(reported, data);
    } else if (type === "test:pass" || type === "test:fail") {
      result(type, data);
    } else if (type === "test:diagnostic" && data.message.includes("generated asynchronous activity")) {
      // An error after the end of its case fails the file, but no case.
      write("group-failed", relative(".", data.file ?? "."), data.message);
    }
  }
};

// A name can contain the separator itself. So this also reports the names that make up each full name.
const joinNames = fullName;
const described = new Set();

fullName = (stacks, data) => {
  const name = joinNames(stacks, data);
  const titles = [...(stacks.get(data.file ?? "") ?? []).slice(0, data.nesting), data.name];
  const end = ` > ${titles.join(" > ")}`;
  if (name.endsWith(end) && !described.has(name)) write("names", name, "", name.slice(0, -end.length), ...titles);
  described.add(name);
  return name;
};
