package main

import (
	"errors"
	"fmt"
	"image/color"
	"math"
	"os"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"
)

// Dimensions of a chart, which has two plots side by side.
const (
	pictureWidth  = 9.6 * vg.Inch
	pictureHeight = 4.1 * vg.Inch
	// headHeight is the height of the title and legend above both plots.
	headHeight = 0.5 * vg.Inch
	headIndent = 2 * vg.Millimeter
	// axisTitleHeight is the space above a y axis for its title.
	axisTitleHeight = 0.3 * vg.Inch
)

// lineStyle distinguishes a system's line by color, marker and dash pattern.
type lineStyle struct {
	colour color.Color
	shape  draw.GlyphDrawer
	dashes []vg.Length
}

var lineStyles = []lineStyle{
	{color.RGBA{R: 0x00, G: 0x5a, B: 0xb5, A: 0xff}, draw.CircleGlyph{}, nil},
	{
		color.RGBA{R: 0xd5, G: 0x5e, B: 0x00, A: 0xff}, draw.TriangleGlyph{},
		[]vg.Length{vg.Points(5), vg.Points(3)},
	},
}

// draw writes a chart of server CPU per request and throughput.
func (g growthResult) draw(file string, names ...string) error {
	cost, err := g.plot("server CPU per request, µs", microseconds, names, true)
	if err != nil {
		return err
	}
	rate, err := g.plot("throughput, 1/s", func(s sample) float64 { return s.Throughput }, names,
		false)
	if err != nil {
		return err
	}
	img := vgimg.New(pictureWidth, pictureHeight)
	whole := draw.New(img)
	head := draw.Crop(whole, headIndent, -5*vg.Millimeter, pictureHeight-headHeight,
		-2*vg.Millimeter)
	title := cost.Title.TextStyle
	title.XAlign, title.YAlign = draw.XLeft, draw.YTop
	head.FillText(title, vg.Point{X: head.Min.X, Y: head.Max.Y}, g.title)
	legend := cost.Legend
	cost.Legend = plot.NewLegend()
	legend.Draw(head)
	body := draw.Crop(whole, 0, 0, 0, -headHeight)
	tiles := draw.Tiles{
		Rows: 1, Cols: 2, PadX: 8 * vg.Millimeter, PadBottom: 2 * vg.Millimeter,
		PadLeft: 2 * vg.Millimeter, PadRight: 5 * vg.Millimeter,
	}
	for i, p := range []*plot.Plot{cost, rate} {
		c := tiles.At(body, i, 0)
		// Draw the y axis title above the axis. With a logarithmic axis, the plot library reserves
		// space for it in the wrong place.
		c.FillText(title, vg.Point{X: c.Min.X, Y: c.Max.Y}, p.Y.Label.Text)
		p.Y.Label.Text = ""
		p.Draw(draw.Crop(c, 0, 0, 0, -axisTitleHeight))
	}
	return writePNG(file, img)
}

func writePNG(file string, img *vgimg.Canvas) (err error) {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_, err = vgimg.PngCanvas{Canvas: img}.WriteTo(f)
	return err
}

// plot draws each system's medians on logarithmic axes, optionally with a legend.
func (g growthResult) plot(
	title string, value func(sample) float64, names []string, legend bool,
) (*plot.Plot, error) {
	p := plot.New()
	p.X.Label.Text, p.Y.Label.Text = g.x, title
	p.X.Scale, p.Y.Scale = plot.LogScale{}, plot.LogScale{}
	p.X.Padding, p.Y.Padding = 0, 0
	p.Legend.Top = true
	least, most := math.Inf(1), 0.0
	var ticks plot.ConstantTicks
	for _, point := range g.points {
		ticks = append(ticks, plot.Tick{Value: float64(point.x), Label: short(float64(point.x))})
	}
	p.X.Tick.Marker = ticks
	p.Add(plotter.NewGrid())
	for n, name := range names {
		var line plotter.XYs
		for i, point := range g.points {
			if len(g.samples[i][name]) == 0 {
				continue // the system rejected requests
			}
			y := spreadOf(g.samples[i][name], value).Median
			if y <= 0 {
				continue // below the resolution of the kernel's CPU accounting
			}
			line = append(line, plotter.XY{X: float64(point.x), Y: y})
			least, most = min(least, y), max(most, y)
		}
		l, s, err := plotter.NewLinePoints(line)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		l.Color, l.Width, l.Dashes = lineStyles[n].colour, vg.Points(1.5), lineStyles[n].dashes
		s.Color, s.Shape, s.Radius = lineStyles[n].colour, lineStyles[n].shape, vg.Points(3)
		p.Add(unpaddedPlotter{l}, unpaddedPlotter{s})
		if legend {
			p.Legend.Add(name, l, s)
		}
	}
	p.X.Min, p.X.Max = float64(g.points[0].x), float64(g.points[len(g.points)-1].x)
	p.Y.Min, p.Y.Max = step(least, math.Floor), step(most, math.Ceil)
	p.Y.Tick.Marker = plot.TickerFunc(decades)
	return p, nil
}

// unpaddedPlotter hides a line's glyph sizes from the plot, which would otherwise pad the axes to
// fit the glyphs.
type unpaddedPlotter struct{ plot.Plotter }

// step rounds x up or down to a power of ten.
func step(x float64, round func(float64) float64) float64 {
	return math.Pow(10, round(math.Log10(x)))
}

// decades returns labeled ticks at powers of ten and minor ticks in between.
func decades(from, to float64) (out []plot.Tick) {
	for d := step(from, math.Floor); d <= to*1.001; d *= 10 {
		out = append(out, plot.Tick{Value: d, Label: short(d)})
		for n := 2.0; n < 10 && n*d < to; n++ {
			out = append(out, plot.Tick{Value: n * d})
		}
	}
	return out
}

// short formats an axis label.
func short(x float64) string {
	switch {
	case x >= 1<<20 && math.Mod(x, 1<<20) == 0:
		return fmt.Sprintf("%g Mi", x/(1<<20))
	case x >= 1e6:
		return fmt.Sprintf("%g M", x/1e6)
	case x >= 1<<10 && math.Mod(x, 1<<10) == 0 && math.Mod(x, 1000) != 0:
		return fmt.Sprintf("%g Ki", x/(1<<10))
	case x >= 1000:
		return fmt.Sprintf("%g k", x/1000)
	}
	return fmt.Sprintf("%g", x)
}
