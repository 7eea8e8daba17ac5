// report.go appends page.js to a bundle of the modules of package webui, which declares these
// names in the same scope.
declare const h: typeof import('../../api/console/webui/element.js').h;
declare const draw: typeof import('../../api/console/webui/element.js').draw;
