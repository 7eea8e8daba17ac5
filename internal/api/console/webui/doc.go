// Package webui contains the UI components shared by Kvorum's web pages: a base element that
// re-renders itself, a live chart, a virtualized tree, and their style sheet. They are plain ES
// modules that need no build step. The console serves them as files, and hammer's report inlines
// them.
//
// Each module documents its interface at the top. To comply with a strict Content Security Policy,
// the modules insert text only as text nodes, and use no innerHTML and no inline styles or scripts.
//
// The package has no state and starts no goroutines.
package webui
