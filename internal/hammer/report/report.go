package report

import (
	_ "embed"
	"encoding/json"
	"io"
	"strings"

	"github.com/kvorum/kvorum/internal/api/console/webui"
)

//go:embed page.html
var page string

//go:embed page.js
var script string

//go:embed page.css
var style string

// Write writes the HTML report for result, which is embedded as JSON for page.js.
func Write(w io.Writer, result any) error {
	data, err := json.Marshal(result) // with <, > and & escaped
	if err != nil {
		return err
	}
	// Package html/template would disable the linker's removal of unused methods.
	_, err = strings.NewReplacer(
		"{{.Style}}", webui.Style()+style, "{{.Data}}", string(data),
		"{{.Script}}", webui.Script("chart.js", "element.js")+script,
	).WriteString(w, page)
	return err
}
