// Package fields compares and merges the content of objects, as the maps and slices of decoded
// JSON.
package fields
