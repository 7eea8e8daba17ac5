// report.go appends page.js to a bundle of the modules of internal/util/webui, which declares these
// names in the same scope.
declare const h: typeof import('../../../util/webui/element.js').h;
declare const draw: typeof import('../../../util/webui/element.js').draw;
