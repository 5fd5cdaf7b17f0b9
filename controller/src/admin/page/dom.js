// Makes elements, and brings shown ones up to date in place. No string is ever parsed as markup.

/** An element. Strings and numbers among the children become text; false, null, undefined and "" are left out. */
export function element(tag, attributes, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children.flat().filter((child) => child || child === 0));
  return made;
}

/** Nodes by what identifies them among their siblings: `data-key`, else their tag and how many such came before. */
function identify(nodes) {
  const counts = new Map();
  return new Map([...nodes].map((node) => {
    const key = `${node.nodeName} ${node.dataset?.key ?? ""}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return [`${key} ${counts.get(key)}`, node];
  }));
}

/** Gives `parent` these children, touching only what differs: focus, selection and a screen reader's place stay. */
export function update(parent, children) {
  const shown = identify(parent.childNodes);
  const wanted = identify(children);
  for (const [key, node] of shown) if (!wanted.has(key)) node.remove();
  let next = parent.firstChild;
  for (const [key, model] of wanted) {
    const node = shown.get(key) ?? model;
    if (!node.isEqualNode(model)) adopt(node, model);
    // Moving a node takes the focus from it, so the others move around that one.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function adopt(node, model) {
  if (node.nodeType === Node.TEXT_NODE) {
    node.data = model.data;
    return;
  }
  // Whether details are open is the reader's choice.
  for (const name of node.getAttributeNames()) if (name !== "open" && !model.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of model.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  update(node, model.childNodes);
}
