/** Joins screenshots into an animated PNG. */
import { crc32 } from 'node:zlib';

const signatureBytes = 8;

/**
 * Returns the data of a PNG file's chunks of one type.
 * @param {Buffer} png
 * @param {string} type
 */
function chunksOf(png, type) {
  const found = [];
  for (let at = signatureBytes; at < png.length; at += 12 + png.readUInt32BE(at))
    if (png.toString('latin1', at + 4, at + 8) === type)
      found.push(png.subarray(at + 8, at + 8 + png.readUInt32BE(at)));
  return found;
}

/** @param {number[]} numbers */
function words(...numbers) {
  const out = Buffer.alloc(4 * numbers.length);
  numbers.forEach((n, i) => out.writeUInt32BE(n, 4 * i));
  return out;
}

/**
 * @param {string} type
 * @param {Buffer[]} parts
 */
function chunk(type, ...parts) {
  const body = Buffer.concat([Buffer.from(type), ...parts]);
  return Buffer.concat([words(body.length - 4), body, words(crc32(body))]);
}

/**
 * @param {Buffer[]} frames PNG files of the same size
 * @param {number} seconds how long each is shown
 */
export function animate(frames, seconds) {
  const [header] = chunksOf(frames[0], 'IHDR');
  const size = header.subarray(0, 8);
  const out = [frames[0].subarray(0, signatureBytes), chunk('IHDR', header)];
  out.push(chunk('acTL', words(frames.length, 0)));
  let sequence = 0;
  for (const [i, frame] of frames.entries()) {
    // The offsets are 0, the delay is a fraction of two 16-bit numbers, and a frame covers the last.
    out.push(
      chunk('fcTL', words(sequence++), size, words(0, 0, (seconds << 16) | 1), Buffer.alloc(2)),
    );
    const pixels = Buffer.concat(chunksOf(frame, 'IDAT'));
    out.push(i === 0 ? chunk('IDAT', pixels) : chunk('fdAT', words(sequence++), pixels));
  }
  return Buffer.concat([...out, chunk('IEND')]);
}
