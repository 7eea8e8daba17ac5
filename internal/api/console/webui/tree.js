/**
 * <kv-tree> is a virtualized list or tree with rows of equal height. Only the visible rows exist in
 * the DOM, so a million rows cost as much as twenty.
 *
 *   tree.label = 'Keys';
 *   tree.count = rows.length;
 *   tree.row = (i) => ({ key, level: 1, open: undefined, content: h('span', null, rows[i]) });
 *   tree.chosen = 3;                                  // the selected row, or -1
 *   tree.addEventListener('choose', (e) => e.detail)  // a leaf row was clicked, or Enter pressed
 *   tree.addEventListener('fold', (e) => e.detail)    // a row is to be expanded or collapsed
 *   tree.addEventListener('see', (e) => e.detail)     // { from, to }: the rendered rows
 *
 * `open` is undefined for a leaf. The arrow keys, Home, End, Page Up and Page Down work as usual.
 * After the rows change, call update(). After inserting n rows above the visible ones, call
 * place(tree.top + n, tree.active + n).
 */
import { KvElement, h } from './element.js';

/** @typedef {{key: string, level?: number, open?: boolean, content: any}} Row */

/** Browsers limit scroll heights to about 16 million pixels. Taller lists scroll proportionally. */
const maxHeight = 8e6;

/** The extra rows rendered above and below the visible ones. */
const spare = 8;

export class KvTree extends KvElement {
  label = '';
  count = 0;
  /** @type {(index: number) => Row} */
  row = () => ({ key: '', content: null });
  chosen = -1;
  /** The row height in pixels. It must match the style sheet. */
  rowHeight = 26;

  #active = 0;
  #seen = '';
  #sizes = new ResizeObserver(() => this.update());

  connectedCallback() {
    this.#sizes.observe(this);
    super.connectedCallback();
  }

  disconnectedCallback() {
    this.#sizes.disconnect();
    super.disconnectedCallback();
  }

  get #body() {
    return this.firstElementChild;
  }

  /** The index of the first visible row. The fraction is the part that is scrolled out of view. */
  get top() {
    return (this.#body?.scrollTop ?? 0) / this.#pixels;
  }

  /** The row that has the keyboard focus. */
  get active() {
    return this.#active;
  }

  /** The scroll distance per row, in pixels. */
  get #pixels() {
    return this.#window().height / Math.max(1, this.count) || this.rowHeight;
  }

  /** The range of rows to render, and the position of the first one. */
  #window() {
    const total = this.count * this.rowHeight,
      height = Math.min(total, maxHeight);
    const view = this.#body?.clientHeight ?? this.clientHeight;
    const top = Math.min(this.#body?.scrollTop ?? 0, Math.max(0, height - view));
    const fits = Math.ceil(view / this.rowHeight) + 1;
    const first =
      total <= maxHeight
        ? Math.floor(top / this.rowHeight)
        : Math.round((top / (height - view)) * Math.max(0, this.count - fits + 1));
    const from = Math.max(0, first - spare),
      to = Math.min(this.count, first + fits + spare);
    const at = total <= maxHeight ? from * this.rowHeight : top - (first - from) * this.rowHeight;
    return { from, to, at, height, first, fits: fits - 1 };
  }

  render() {
    const { from, to, at, height } = this.#window();
    this.#active = Math.max(0, Math.min(this.#active, this.count - 1));
    const rows = [];
    for (let i = from; i < to; i++) rows.push(this.#renderRow(i));
    return h(
      'div',
      {
        class: 'kv-rows',
        role: 'tree',
        tabindex: 0,
        'aria-label': this.label,
        'aria-activedescendant': this.count > 0 ? this.#id(this.#active) : null,
        onscroll: () => this.update(),
        onkeydown: (/** @type {KeyboardEvent} */ e) => this.#press(e),
      },
      h(
        'div',
        { style: { height: `${height}px` } },
        h('div', { style: { transform: `translateY(${at}px)` } }, rows),
      ),
    );
  }

  rendered() {
    const { from, to } = this.#window();
    if (this.#seen === `${from} ${to} ${this.count}`) return;
    this.#seen = `${from} ${to} ${this.count}`;
    this.dispatchEvent(new CustomEvent('see', { detail: { from, to } }));
  }

  /** @param {number} i */
  #id(i) {
    return `${this.id || 'tree'}-${i}`;
  }

  /** @param {number} i */
  #renderRow(i) {
    const row = this.row(i);
    return h(
      'div',
      {
        key: row.key,
        id: this.#id(i),
        role: 'treeitem',
        class: i === this.#active ? 'kv-active' : '',
        'aria-level': row.level ?? 1,
        'aria-setsize': this.count,
        'aria-posinset': i + 1,
        'aria-selected': String(i === this.chosen),
        'aria-expanded': row.open === undefined ? null : String(row.open),
        style: { 'padding-left': `${8 + 16 * ((row.level ?? 1) - 1)}px` },
        onclick: () => {
          this.#active = i;
          this.#emit(row.open === undefined ? 'choose' : 'fold', i);
        },
      },
      h('i', { class: 'kv-fold', 'aria-hidden': 'true' }),
      row.content,
    );
  }

  /**
   * @param {string} type
   * @param {number} i
   */
  #emit(type, i) {
    this.dispatchEvent(new CustomEvent(type, { detail: i }));
    this.update();
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    const page = this.#window().fits;
    const i = this.#active,
      row = this.count > 0 ? this.row(i) : undefined;
    const to = {
      ArrowDown: i + 1,
      ArrowUp: i - 1,
      Home: 0,
      End: this.count - 1,
      PageDown: i + page,
      PageUp: i - page,
    }[event.key];
    if (to !== undefined) this.show(Math.min(Math.max(to, 0), this.count - 1));
    else if (!row) return;
    else if (event.key === 'Enter' || event.key === ' ')
      this.#emit(row.open === undefined ? 'choose' : 'fold', i);
    else if (event.key === 'ArrowRight' && row.open === false) this.#emit('fold', i);
    else if (event.key === 'ArrowRight') this.show(Math.min(i + 1, this.count - 1));
    else if (event.key === 'ArrowLeft' && row.open) this.#emit('fold', i);
    else if (event.key === 'ArrowLeft') this.show(this.#parent(i));
    else return;
    event.preventDefault();
  }

  /** @param {number} i */
  #parent(i) {
    const level = this.row(i).level ?? 1;
    let at = i;
    while (at > 0 && (this.row(at).level ?? 1) >= level) at--;
    return level > 1 ? at : i;
  }

  /**
   * Sets the scroll position and the active row.
   * @param {number} top
   * @param {number} active
   */
  place(top, active) {
    this.#active = active;
    this.updateNow(); // there may be more rows than before
    if (this.#body) this.#body.scrollTop = top * this.#pixels;
    this.updateNow();
  }

  /**
   * Makes a row active and scrolls it into view.
   * @param {number} i
   */
  show(i) {
    this.#active = i;
    const body = this.#body;
    if (body) {
      const { first, fits, height } = this.#window();
      const pixels = height / Math.max(1, this.count);
      if (i < first + 1) body.scrollTop = i * pixels;
      else if (i >= first + fits) body.scrollTop = (i + 1) * pixels - body.clientHeight;
    }
    this.update();
  }
}

customElements.define('kv-tree', KvTree);
