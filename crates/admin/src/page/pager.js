// The filter and the buttons of a list that the server sends in pages.

class Pager {
  offset = 0;
  #position = { offset: 0, size: 0, matching: 0, total: 0 };

  // Puts the controls into the element `NAME-pager`. Calls `onChange` when the reader wants different rows.
  constructor(name, label, onChange) {
    this.name = name;
    this.input = el("input", { id: `${name}-filter`, type: "search", placeholder: label, "aria-label": label });
    this.input.addEventListener("input", () => {
      this.offset = 0;
      onChange();
    });
    this.range = el("span", { id: `${name}-range`, class: "count", role: "status" });
    const button = (text, target) => el("button", { type: "button", id: `${name}-${text.toLowerCase()}`, onclick: () => {
      this.offset = Math.min(Math.max(target(this.#position), 0), this.#lastOffset);
      onChange();
    } }, text);
    this.buttons = el("span", { class: "buttons", hidden: "" },
      button("First", () => 0),
      button("Previous", ({ size }) => this.offset - size),
      button("Next", ({ size }) => this.offset + size),
      button("Last", () => this.#lastOffset));
    $(`${name}-pager`).append(this.input, this.buttons, this.range);
  }

  get #lastOffset() {
    const { matching, size } = this.#position;
    return matching ? Math.floor((matching - 1) / size) * size : 0;
  }

  get parameters() {
    return { [`${this.name}.filter`]: this.input.value, [`${this.name}.offset`]: this.offset };
  }

  select(filter, offset = 0) {
    this.input.value = filter;
    this.offset = offset;
  }

  // Shows which rows of the list the server has sent. `position` is null if there is no list.
  draw(position) {
    this.buttons.hidden = !position || position.matching <= position.size;
    if (!position) return patch(this.range, []);
    this.#position = position;
    const { offset, size, matching, total } = position;
    this.offset = offset;
    const range = matching > size ? `${formatNumber(offset + 1)}–${formatNumber(Math.min(offset + size, matching))} of ` : "";
    const count = matching < total ? `${formatNumber(matching)} matching, among ${formatNumber(total)}` : total ? formatNumber(total) : "none";
    patch(this.range, nodesOf([range + count]));
    // A disabled button would lose the keyboard's focus.
    [...this.buttons.children].forEach((button, index) => button.ariaDisabled = offset === (index < 2 ? 0 : this.#lastOffset));
  }
}
