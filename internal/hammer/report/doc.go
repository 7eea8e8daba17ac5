// Package report generates hammer's HTML report: a single file that contains the results as JSON,
// the chart code of package webui, and a script that renders them. The page needs no network
// access, and its content security policy forbids any. Measured data is inserted as text and never
// parsed as markup.
package report
