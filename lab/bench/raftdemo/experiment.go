package raftdemo

import (
	"bytes"
	"fmt"
	"os"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
)

// Experiment holds the results of one experiment: a table and a chart.
type Experiment struct {
	// Name is the --only name and the chart's file name.
	Name, Title string
	Head        []string
	Rows        [][]string
	// X and Y are the chart's axis labels.
	X, Y  string
	Lines []Line
	// Shapes compares the results with the thesis.
	Shapes []Shape
}

// Line is a data series in a chart.
type Line struct {
	Name   string
	Points plotter.XYs
}

func (l *Line) add(x, y float64) { l.Points = append(l.Points, plotter.XY{X: x, Y: y}) }

// most returns the highest x, which is the peak throughput in a saturation experiment.
func (l *Line) most() (x float64) {
	for _, p := range l.Points {
		x = max(x, p.X)
	}
	return x
}

// Shape is a result that can be compared with the thesis despite different hardware.
type Shape struct{ What, Thesis, Here string }

// add appends a row, rounding floating-point cells.
func (e *Experiment) add(cells ...any) {
	var row []string
	for _, c := range cells {
		if f, measured := c.(float64); measured {
			c = digits(f)
		}
		row = append(row, fmt.Sprint(c))
	}
	e.Rows = append(e.Rows, row)
}

// digits formats f with three significant digits, or as an integer if it is 100 or more.
func digits(f float64) string {
	if f >= 100 {
		return fmt.Sprintf("%.0f", f)
	}
	return fmt.Sprintf("%.3g", f)
}

// Markdown returns the table with its title.
func (e *Experiment) Markdown() string {
	return fmt.Sprintf("**%s**\n\n%s", e.Title, table(e.Head, e.Rows))
}

// CompareWithThesis returns a table that compares all results with the thesis.
func CompareWithThesis(all []*Experiment) string {
	var rows [][]string
	for _, e := range all {
		for _, s := range e.Shapes {
			rows = append(rows, []string{s.What, s.Thesis, s.Here})
		}
	}
	return table([]string{"", "thesis", "here"}, rows)
}

func table(head []string, rows [][]string) string {
	var b strings.Builder
	line := func(cells []string) { fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | ")) }
	line(head)
	b.WriteString(strings.Repeat("|---", len(head)) + "|\n")
	for _, row := range rows {
		line(row)
	}
	return b.String()
}

// Chart dimensions.
const (
	pictureWidth, pictureHeight = 6 * vg.Inch, 3 * vg.Inch
	// legendRoom extends the y axis to leave space for the legend.
	legendRoom = 1.3
)

// typeface is the font that the plot library names. typefaces adds browser fallbacks with the same
// widths.
const typeface, typefaces = "Liberation Sans", "Liberation Sans,Arial,Helvetica,sans-serif"

// Draw writes the chart to an SVG file. Both axes start at zero.
func (e *Experiment) Draw(file string) error {
	plot.DefaultFont = font.Font{Typeface: "Liberation", Variant: "Sans"}
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = e.Title, e.X, e.Y
	p.Legend.Top, p.Legend.Left = true, true
	p.Add(plotter.NewGrid())
	var lines []any
	for _, l := range e.Lines {
		lines = append(lines, l.Name, l.Points)
	}
	plotutil.DefaultColors = plotutil.DarkColors
	if err := plotutil.AddLinePoints(p, lines...); err != nil {
		return fmt.Errorf("failed to plot %s: %w", e.Name, err)
	}
	p.X.Min, p.Y.Min = 0, 0
	p.Y.Max *= legendRoom
	c, err := p.WriterTo(pictureWidth, pictureHeight, "svg")
	if err != nil {
		return fmt.Errorf("failed to plot %s: %w", e.Name, err)
	}
	var b bytes.Buffer
	if _, err := c.WriteTo(&b); err != nil {
		return fmt.Errorf("failed to plot %s: %w", e.Name, err)
	}
	return os.WriteFile(file, bytes.ReplaceAll(b.Bytes(), []byte(typeface), []byte(typefaces)),
		0o644)
}
