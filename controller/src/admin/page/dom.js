// Creates DOM elements and updates them in place. No string is ever parsed as markup.

const SVG_TAGS = ["svg", "line", "rect", "text", "title"];

/** Creates an element. Strings and numbers among the children become text; false, null, undefined and "" are left out. */
export function element(tag, attributes, ...children) {
  const made = SVG_TAGS.includes(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children.flat().filter((child) => child || child === 0));
  return made;
}

/** Indexes sibling nodes by tag, `data-key` and occurrence. */
function identify(nodes) {
  const counts = new Map();
  return new Map([...nodes].map((node) => {
    const key = `${node.nodeName} ${node.dataset?.key ?? ""}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return [`${key} ${counts.get(key)}`, node];
  }));
}

/** Sets the children of `parent` with minimal changes, preserving focus, selection and screen reader position. */
export function update(parent, children) {
  const shown = identify(parent.childNodes);
  const wanted = identify(children);
  for (const [key, node] of shown) if (!wanted.has(key)) node.remove();
  let next = parent.firstChild;
  for (const [key, model] of wanted) {
    const node = shown.get(key) ?? model;
    if (!node.isEqualNode(model)) adopt(node, model);
    // Moving a node would drop its focus, so move the others instead.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function adopt(node, model) {
  if (node.nodeType === Node.TEXT_NODE) {
    node.data = model.data;
    return;
  }
  // Keep <details> open or closed as the user left it.
  for (const name of node.getAttributeNames()) if (name !== "open" && !model.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of model.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  update(node, model.childNodes);
}
