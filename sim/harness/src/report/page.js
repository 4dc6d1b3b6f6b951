// Draws the diagram of a run: one row for each moment, one lane for each process, and messages as
// arrows between the lanes. The data is the JSON in the element `data`. All text from the run goes
// into text nodes.
"use strict";
(() => {
  const { history: run, curve } = JSON.parse(document.getElementById("data").textContent);
  if (!run.moments.length) return;
  const root = document.getElementById("diagram");
  const isNarrow = matchMedia("(max-width: 40rem)");
  const layout = () =>
    isNarrow.matches ? { row: 40, lane: 15, left: 62 } : { row: 26, lane: 22, left: 92 };

  // ---- elements

  const make = (element, attributes, children) => {
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
    element.append(...children);
    return element;
  };
  const html = (tag, attributes = {}, ...children) => make(document.createElement(tag), attributes, children);
  const svg = (tag, attributes = {}, ...children) =>
    make(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

  // ---- the rows: moments and the ends of messages, in the order of the trace

  const laneName = (lane) => (lane === null ? "" : run.lanes[lane].name);
  const fates = {
    arrived: "", delayed: " (delayed by a fault)", held: " (held by a fault until now)",
    stuck: " (held by a fault, did not arrive)", duplicate: " (duplicate)", lost: " (lost)", reset: " (connection reset)",
  };
  const isDown = (band) => ["down", "paused", "stopped"].includes(band.text);
  const isLost = (message) => ["lost", "stuck", "reset"].includes(message.fate);

  const rows = [];
  {
    let next = 0;
    const addMessages = (until) => {
      for (; next < run.messages.length && run.messages[next].end_step <= until; next++) {
        const message = run.messages[next];
        rows.push({
          message, kind: "message", lane: message.to, time: message.end_ns, step: message.end_step,
          matters: message.matters, related: message.related,
          text: `from ${laneName(message.from)}: ${message.text || "message"}${fates[message.fate]}`,
        });
      }
    };
    run.moments.forEach((moment, position) => {
      addMessages(moment.kind === "violation" ? Infinity : moment.step);
      rows.push({
        moment, position, kind: moment.kind, lane: moment.lane, time: moment.time_ns, step: moment.step,
        matters: moment.matters, related: moment.related, text: moment.text,
      });
    });
    addMessages(Infinity);
    // Moments may have the same time. The address of a moment then ends with its number among them.
    let same = 0;
    rows.forEach((row, position) => {
      same = position > 0 && rows[position - 1].time === row.time ? same + 1 : 1;
      row.address = `t=${seconds(row.time, 9)}${same > 1 ? `,${same}` : ""}`;
    });
  }

  // How often the run still fails belongs to the last moment that matters before the new numbers.
  for (const share of curve) {
    const row = rows.findLast((row) => row.moment?.matters && row.time < share.time_ns && row.kind !== "violation");
    if (row) row.share = `${Math.round(share.failed / share.runs * 100)}%`;
  }

  /** Time since the steps of the plan began, as plans write it. */
  function seconds(time, digits = 3) {
    const since = time - run.began_ns;
    const whole = Math.floor(Math.abs(since) / 1e9);
    const rest = String(Math.abs(since) % 1e9).padStart(9, "0").slice(0, digits);
    return `${since < 0 ? "-" : ""}${whole}.${rest}`;
  }

  // ---- which rows are shown

  // Things with a state say more than others, such as operations.
  const hasState = new Set(run.things.map((thing) => thing.name));
  const focus = [...run.focus].sort((a, b) => hasState.has(b) - hasState.has(a));
  const about = focus.length > 2 ? `${focus.slice(0, 2).join(", ")} and more` : focus.join(", ");
  const views = {
    matters: { label: "What matters", has: (row) => row.matters },
    related: { label: about ? `About ${about}` : "Related", has: (row) => row.matters || row.related },
    all: { label: "Everything", has: () => true },
  };
  if (!about) delete views.related;
  let view = "matters";
  let shown = [];
  let cursor = rows.length - 1;

  // ---- fixed parts of the page

  const buttons = {};
  const bar = html("div", { class: "bar", role: "group", "aria-label": "Which events are shown" });
  for (const [name, { label, has }] of Object.entries(views)) {
    buttons[name] = html("button", { type: "button" }, `${label} (${rows.filter(has).length})`);
    buttons[name].addEventListener("click", () => show(name));
    bar.append(buttons[name]);
  }
  const back = html("button", { type: "button", "aria-label": "Previous event" }, "↑");
  const forth = html("button", { type: "button", "aria-label": "Next event" }, "↓");
  back.addEventListener("click", () => move(-1));
  forth.addEventListener("click", () => move(1));
  bar.append(html("span", { class: "space" }), html("span", { class: "soft" }, "keys ↑ ↓ or k j"), back, forth);

  const overview = svg("svg", { class: "overview", role: "img", "aria-label": "The run on one time axis" });
  const heads = html("div", { class: "heads", "aria-hidden": "true" });
  const list = html("ol", { class: "rows", role: "listbox", tabindex: "0", "aria-label": "Events of the run" });
  const scroll = html("div", { class: "scroll" }, heads, list);
  const side = html("aside", { class: "side", "aria-live": "polite", "aria-label": "The selected event" });
  const body = html("div", { class: "run" }, scroll, side);
  const leftOut = [
    [run.moments_left_out, "earlier events"], [run.messages_left_out, "messages"],
  ].filter(([count]) => count > 0).map(([count, what]) => `${count.toLocaleString("en")} ${what}`);
  const key = (sign, kind, meaning) => html("span", {}, html("span", { class: `key ${kind}` }, sign), ` ${meaning} `);
  const legend = html("p", { class: "note legend" },
    key("●", "fact", "reported by a process"), key("●", "simulator", "start, exit or fault"), key("●", "client", "client"),
    key("➔", "fact", "message"), key("✕", "violation", "lost or held message"), key("▮", "band", "lasting fault"));
  const notes = [];
  if (curve.length) notes.push("The percentages say how often the run still fails if chance decides anew after the event.");
  if (leftOut.length) notes.push(`This page leaves out ${leftOut.join(" and ")}.`);
  root.append(html("h2", {}, "What happened"), bar, overview, body, legend, html("p", { class: "note" }, notes.join(" ")));
  root.hidden = false;
  document.body.classList.add("drawn");

  // ---- the diagram

  function show(name) {
    view = name;
    for (const [other, button] of Object.entries(buttons)) button.setAttribute("aria-pressed", other === name);
    shown = rows.map((_, at) => at).filter((at) => views[name].has(rows[at]));
    if (!shown.includes(cursor)) cursor = shown.findLast((at) => at <= cursor) ?? shown[0] ?? 0;
    draw();
    select(cursor, false);
  }

  function usedLanes() {
    const used = new Set();
    for (const at of shown) {
      const { lane, message } = rows[at];
      if (lane !== null) used.add(lane);
      if (message) used.add(message.from);
    }
    return [...used].sort((a, b) => a - b);
  }

  function draw() {
    const { row: height, lane: width, left } = layout();
    const lanes = usedLanes();
    const x = (lane) => left + (lanes.indexOf(lane) + 0.5) * width;
    const gutter = lanes.length * width;
    heads.replaceChildren(...lanes.map((lane) => {
      const head = html("span", {}, laneName(lane));
      head.style.left = `${x(lane) - 9}px`;
      return head;
    }));

    const picture = svg("svg", {
      width: left + gutter, height: shown.length * height, "aria-hidden": "true",
    });
    const middle = (place) => (place + 0.5) * height;
    // The place of the first shown row at or after a time.
    const placeOfTime = (time) => {
      const place = shown.findIndex((at) => rows[at].time >= time);
      return place < 0 ? shown.length : place;
    };
    for (const lane of lanes) {
      picture.append(svg("line", { class: "lane", x1: x(lane), x2: x(lane), y1: 0, y2: shown.length * height }));
    }
    for (const band of run.bands) {
      const [from, to] = [placeOfTime(band.from_ns), placeOfTime(band.to_ns)];
      const hit = band.lanes.length ? band.lanes.filter((lane) => lanes.includes(lane)) : lanes;
      if (from === to) continue;
      for (const lane of hit) {
        const down = isDown(band);
        picture.append(svg("rect", {
          class: down ? "down" : "fault", x: x(lane) - width * (down ? 0.2 : 0.5), y: middle(from),
          width: width * (down ? 0.4 : 1), height: (to - from) * height,
        }, svg("title", {}, document.createTextNode(band.text))));
      }
    }
    const marks = svg("g");
    shown.forEach((at, place) => {
      const row = rows[at];
      const y = middle(place);
      if (row.message) {
        drawMessage(picture, marks, row.message, place, x, height);
      } else if (row.lane === null) {
        marks.append(svg("line", { class: "across", x1: left, x2: left + gutter, y1: y, y2: y }));
      } else {
        marks.append(svg("circle", { class: `dot ${row.kind}`, cx: x(row.lane), cy: y, r: row.kind === "violation" ? 7 : 5 }));
      }
    });
    picture.append(marks);

    const items = shown.map((at, place) => {
      const row = rows[at];
      const space = html("span");
      space.style.cssText = `flex:none;width:${gutter}px`;
      const name = laneName(row.lane);
      const what = html("span", { class: `what ${row.kind}` });
      if (name) what.append(html("b", {}, name), " ");
      what.append(row.text);
      const item = html("li", { role: "option", id: `row-${at}`, "aria-selected": "false" },
        html("time", {}, seconds(row.time)), space, what);
      if (row.share) item.append(html("span", { class: "share" }, row.share));
      if (row.moment?.contradicted) item.className = "contradicted";
      item.style.height = `${height}px`;
      item.addEventListener("click", () => select(at));
      return item;
    });
    list.replaceChildren(picture, ...items);
    drawOverview();
  }

  function drawMessage(picture, marks, message, place, x, height) {
    // The message leaves its sender after the last shown row that came before.
    let from = place - 1;
    while (from >= 0 && rows[shown[from]].step > message.sent_step) from--;
    const isSender = from >= 0 && rows[shown[from]].lane === message.from;
    const y1 = Math.max(0, (from + (isSender ? 0.5 : 1)) * height);
    const y2 = (place + 0.5) * height;
    const [x1, to] = [x(message.from), x(message.to)];
    const lost = isLost(message);
    const x2 = lost ? x1 + (to - x1) * 0.6 : to;
    picture.append(svg("path", { class: lost ? "arrow bad" : "arrow", d: `M${x1},${y1} L${x2},${y2}` }));
    if (lost) {
      marks.append(svg("path", { class: "cross", d: `M${x2 - 4},${y2 - 4} l8,8 m0,-8 l-8,8` }));
    } else {
      const angle = Math.atan2(y2 - y1, x2 - x1) * 180 / Math.PI;
      marks.append(svg("path", {
        class: "head", d: "M0,0 L-9,-4 L-9,4 Z", transform: `translate(${x2},${y2}) rotate(${angle})`,
      }));
    }
  }

  // ---- the whole run on one time axis

  const from = Math.min(run.began_ns, ...run.moments.filter((moment) => moment.matters).map((moment) => moment.time_ns));
  let wide = 1000;
  const atTime = (time) => 60 + (Math.max(time, from) - from) / Math.max(1, run.ended_ns - from) * (wide - 75);
  let needle;

  function drawOverview() {
    const lanes = usedLanes();
    wide = overview.clientWidth || wide;
    const top = curve.length ? 52 : 6;
    const height = top + lanes.length * 13 + 18;
    overview.setAttribute("viewBox", `0 0 ${wide} ${height}`);
    const parts = [];
    const label = (x, y, text, anchor = "start") =>
      svg("text", { x, y, "text-anchor": anchor }, document.createTextNode(text));
    if (curve.length) {
      const y = (share) => 46 - share.failed / share.runs * 38;
      parts.push(label(4, 14, "still fails"), label(56, 48, "0%", "end"),
        svg("polyline", { class: "curve", points: curve.map((share) => `${atTime(share.time_ns)},${y(share)}`).join(" ") }));
    }
    const y = (lane) => top + lanes.indexOf(lane) * 13 + 7;
    for (const lane of lanes) {
      parts.push(label(4, y(lane) + 3, laneName(lane)),
        svg("line", { class: "lane", x1: 60, x2: wide - 15, y1: y(lane), y2: y(lane) }));
    }
    for (const band of run.bands) {
      const hit = band.lanes.length ? band.lanes.filter((lane) => lanes.includes(lane)) : lanes;
      for (const lane of hit) {
        parts.push(svg("rect", {
          class: isDown(band) ? "down" : "fault",
          x: atTime(band.from_ns), width: Math.max(1, atTime(band.to_ns) - atTime(band.from_ns)), y: y(lane) - 5, height: 10,
        }, svg("title", {}, document.createTextNode(band.text))));
      }
    }
    for (const moment of run.moments.filter((moment) => moment.matters && moment.time_ns >= from)) {
      const [x, isEnd] = [atTime(moment.time_ns), moment.kind === "violation"];
      const [y1, y2] = moment.lane === null || !lanes.includes(moment.lane) || isEnd
        ? [top, height - 16] : [y(moment.lane) - 5, y(moment.lane) + 5];
      parts.push(svg("line", { class: isEnd ? "end" : moment.lane === null ? "across" : "tick", x1: x, x2: x, y1, y2 }));
    }
    const divisions = wide < 600 ? 2 : 4;
    for (let part = 0; part <= divisions; part++) {
      const time = from + (run.ended_ns - from) * part / divisions;
      const anchor = part === divisions ? "end" : "middle";
      parts.push(label(atTime(time), height - 4, `${seconds(Math.round(time), 2)}s`, anchor));
    }
    needle = svg("line", { class: "cursor", y1: 0, y2: height - 14 });
    overview.replaceChildren(...parts, needle);
  }
  overview.addEventListener("click", (event) => {
    const box = overview.getBoundingClientRect();
    const x = (event.clientX - box.left) / box.width * wide;
    const distance = (at) => Math.abs(atTime(rows[at].time) - x);
    select(shown.reduce((best, at) => (distance(at) < distance(best) ? at : best), shown[0]));
  });

  // ---- the selected row and the states at this moment

  function select(at, marksAddress = true) {
    document.getElementById(`row-${cursor}`)?.setAttribute("aria-selected", "false");
    cursor = at;
    const item = document.getElementById(`row-${at}`);
    if (!item) return;
    item.setAttribute("aria-selected", "true");
    list.setAttribute("aria-activedescendant", item.id);
    const [top, height] = [item.offsetTop, item.offsetHeight];
    const [low, high] = [scroll.scrollTop, scroll.scrollTop + scroll.clientHeight - heads.offsetHeight];
    if (top < low + height || top + 2 * height > high) {
      scroll.scrollTop = top - (scroll.clientHeight - heads.offsetHeight) / 2;
    }
    const x = atTime(rows[at].time);
    needle.setAttribute("x1", x);
    needle.setAttribute("x2", x);
    body.classList.toggle("at-end", rows[at].kind === "violation");
    // The panel would only repeat the headline, so it stays hidden until the reader selects an event.
    const isRedundant = rows[at].kind === "violation" && document.getElementById("cause") !== null;
    side.style.visibility = isRedundant ? "hidden" : "";
    describe(rows[at]);
    if (marksAddress) {
      window.history.replaceState(null, "", `#${rows[at].address}`);
    }
  }

  function describe(row) {
    const name = laneName(row.lane);
    const parts = [
      html("h2", {}, `${seconds(row.time, 6)}s${name ? ` · ${name}` : ""}`),
      html("p", { class: "text" }, row.text),
    ];
    if (row.moment?.contradicted) parts.push(html("p", { class: "note" }, `The violation contradicts this: ${row.moment.contradicted}`));
    if (row.message) {
      const took = (row.message.end_ns - row.message.sent_ns) / 1e6;
      parts.push(html("p", { class: "note" }, `Sent at ${seconds(row.message.sent_ns, 6)}s, ${took.toFixed(3)} ms before.`));
    }
    side.replaceChildren(...parts, ...states(row), ...clocks(row.time));
  }

  /** The last moment at or before a row. */
  function momentOf(at) {
    while (at >= 0 && rows[at].position === undefined) at--;
    return at < 0 ? -1 : rows[at].position;
  }

  function states(row) {
    const now = momentOf(rows.indexOf(row));
    // Values are new if they changed after the shown row before. A violation has the step of its
    // event.
    const before = momentOf(shown.findLast((at) => rows[at].step < row.step) ?? -1);
    const values = run.things.map(() => new Map());
    const fresh = new Set();
    for (let position = 0; position <= now; position++) {
      for (const [thing, field, value] of run.moments[position].changes ?? []) {
        values[thing].set(field, value);
        if (position > before) fresh.add(`${thing} ${field}`);
      }
    }
    const byName = new Map();
    run.things.forEach((thing, number) => {
      if (!values[number].size) return;
      if (!byName.has(thing.name)) byName.set(thing.name, []);
      byName.get(thing.name).push(number);
    });
    for (const numbers of byName.values()) numbers.sort((a, b) => run.things[a].lane - run.things[b].lane);
    const names = [...byName.keys()];
    const first = names.filter((name) => run.focus.includes(name) || !run.focus.length);
    const table = (name) => {
      const fields = [...new Set(byName.get(name).flatMap((number) => [...values[number].keys()]))].sort();
      const head = html("tr", {}, html("th", { scope: "col" }, ""), ...byName.get(name).map((number) => {
        const { lane } = run.things[number];
        const lasts = ({ from_ns, to_ns }) => from_ns <= row.time && (row.time < to_ns || to_ns === run.ended_ns);
        const band = run.bands.find((band) => isDown(band) && band.lanes.includes(lane) && lasts(band));
        return html("th", { scope: "col" }, band ? `${laneName(lane)} (${band.text})` : laneName(lane));
      }));
      const lines = fields.map((field) => html("tr", {}, html("th", { scope: "row" }, field), ...byName.get(name).map((number) =>
        html("td", fresh.has(`${number} ${field}`) ? { class: "new" } : {}, values[number].get(field) ?? ""))));
      return html("table", {}, html("thead", {}, head), html("tbody", {}, ...lines));
    };
    const section = (name) => [html("h2", {}, `State of ${name}`), table(name)];
    const others = names.filter((name) => !first.includes(name));
    const rest = html("details", {}, html("summary", { class: "soft" }, `${others.length} more with a state`));
    // The tables of other things are large, so they exist only while they are open.
    rest.addEventListener("toggle", () => rest.open && rest.childElementCount === 1 && rest.append(...others.flatMap(section)));
    return [...first.slice(0, 6).flatMap(section), ...(others.length ? [rest] : [])];
  }

  /** The clocks that differ from true time. */
  function clocks(time) {
    const differences = run.lanes.flatMap(({ name, clock }) => {
      const change = clock.findLast(([since]) => since <= time);
      if (!change) return [];
      const ahead = change[1] + (time - change[0]) * change[2] / 1e6;
      return Math.abs(ahead) < 1000 ? [] : [`${name} ${ahead > 0 ? "+" : "−"}${(Math.abs(ahead) / 1e6).toFixed(3)} ms`];
    });
    return differences.length ? [html("p", { class: "note" }, `Clocks that differ from true time: ${differences.join(", ")}`)] : [];
  }

  // ---- keys and addresses

  function move(by) {
    const place = shown.indexOf(cursor) + by;
    if (place >= 0 && place < shown.length) select(shown[place]);
  }

  const keys = {
    ArrowDown: () => move(1), j: () => move(1), ArrowUp: () => move(-1), k: () => move(-1),
    Home: () => select(shown[0]), End: () => select(shown.at(-1)),
  };
  document.addEventListener("keydown", (event) => {
    const isTyping = event.ctrlKey || event.metaKey || event.altKey;
    // Arrow keys scroll the page unless the diagram has the focus.
    const isOurs = list.contains(document.activeElement) || event.key === "j" || event.key === "k";
    if (isTyping || !isOurs || !keys[event.key]) return;
    event.preventDefault();
    keys[event.key]();
  });

  function follow() {
    const wanted = rows.findIndex((row) => `#${row.address}` === location.hash);
    if (wanted < 0) return false;
    cursor = wanted;
    show(views[view].has(rows[wanted]) ? view : "all");
    return true;
  }
  addEventListener("hashchange", follow);
  addEventListener("resize", () => show(view));
  const violation = rows.findIndex((row) => row.kind === "violation");
  if (violation >= 0) cursor = violation;
  if (!follow()) show(view);
})();
