/** Chart axes: mapping between values and pixels, and choosing tick values. */

/**
 * @typedef {object} Scale
 * @property {number} from
 * @property {number} to
 * @property {boolean} log
 * @property {(v: number) => number} at maps a value to a pixel position
 * @property {(pixels: number) => number} value
 */

/**
 * @param {number} from
 * @param {number} to
 * @param {number} start the pixel position of from
 * @param {number} end the pixel position of to
 * @param {boolean} [log]
 * @returns {Scale}
 */
export function scale(from, to, start, end, log = false) {
  if (!(to > from)) to = from + (Math.abs(from) || 1);
  const f = log
    ? (/** @type {number} */ v) => Math.log(Math.max(v, from))
    : (/** @type {number} */ v) => v;
  const a = f(from),
    b = f(to);
  return {
    from,
    to,
    log,
    at: (v) => start + ((f(v) - a) / (b - a)) * (end - start),
    value: (pixels) => {
      const v = a + ((pixels - start) / (end - start)) * (b - a);
      return log ? Math.exp(v) : v;
    },
  };
}

const clockSteps = [
  1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200, 86400,
];

/**
 * Returns about count round tick values for a scale.
 * @param {Scale} s
 * @param {number} count
 * @param {boolean} [clock] values are Unix times in milliseconds
 * @param {boolean} [binary] values are bytes
 */
export function ticks(s, count, clock = false, binary = false) {
  const out = [];
  if (s.log) {
    const decades = Math.log10(s.to / s.from);
    const digits = decades > count ? [1] : decades > count / 2 ? [1, 3] : [1, 2, 5];
    const every = Math.max(1, Math.round(decades / count));
    for (let e = Math.floor(Math.log10(s.from)); e <= Math.log10(s.to); e += every) {
      for (const d of digits) {
        const v = d * 10 ** e;
        if (v >= s.from * 0.999 && v <= s.to * 1.001) out.push(v);
      }
    }
    return out;
  }
  let step;
  if (clock) {
    const want = (s.to - s.from) / count / 1000;
    step = (clockSteps.find((v) => v >= want) ?? Math.ceil(want / 86400) * 86400) * 1000;
  } else if (binary) step = 2 ** Math.floor(Math.log2((s.to - s.from) / count));
  else {
    const want = (s.to - s.from) / count;
    const unit = 10 ** Math.floor(Math.log10(want));
    step = unit * (want >= unit * 5 ? 5 : want >= unit * 2 ? 2 : 1);
  }
  for (let i = Math.ceil(s.from / step - 1e-9); i * step <= s.to + step * 1e-9; i++) {
    out.push(Number((i * step).toPrecision(12)));
  }
  return out;
}
