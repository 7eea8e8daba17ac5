// Package changelog reads the upgrade steps in CHANGELOG.md, so that the compatibility tests can
// require a step for each break.
package changelog
