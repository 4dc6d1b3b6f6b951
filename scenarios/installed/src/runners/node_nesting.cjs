
// Appended to `node.cjs`, except for old plans. It also reports the names that make up each full name.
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
