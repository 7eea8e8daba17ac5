package main

import (
	"fmt"
	"math"
	"slices"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"
)

const latencyChartHeight = 6.4 * vg.Inch

// charted reports whether the chart shows a cell.
func (k cellKey) charted() bool { return k.Sync == 0 && k.At == placeEach }

// chartRoundTrips returns the round-trip times that the chart shows.
func (r results) chartRoundTrips() (rtts []time.Duration) {
	for _, c := range r.Cells {
		if c.charted() && !slices.Contains(rtts, c.RTT) {
			rtts = append(rtts, c.RTT)
		}
	}
	return rtts
}

// drawLatency writes a chart of latency against request rate, with a row for each operation and a
// column for each round-trip time.
func (r results) drawLatency(file string) error {
	img := vgimg.New(pictureWidth, latencyChartHeight)
	whole, rtts := draw.New(img), r.chartRoundTrips()
	head := draw.Crop(whole, headIndent, -5*vg.Millimeter, latencyChartHeight-headHeight,
		-2*vg.Millimeter)
	title := plot.New().Title.TextStyle
	title.XAlign, title.YAlign = draw.XLeft, draw.YTop
	head.FillText(title, vg.Point{X: head.Min.X, Y: head.Max.Y},
		"Latency in ms by request rate, lower is better.\nRequests go to all three members, with "+
			"mTLS. Crosses mark overload.")
	for n, name := range []string{kvorumName, etcdName} {
		legend := plot.NewLegend()
		legend.Top, legend.XOffs = true, vg.Length(n-1)*1.3*vg.Inch
		for _, tail := range []bool{true, false} {
			label := map[bool]string{false: " p50", true: " p99"}[tail]
			legend.Add(name+label, &plotter.Line{LineStyle: percentileStyle(n, tail)},
				&plotter.Scatter{GlyphStyle: glyphStyle(n, false)})
		}
		legend.Draw(head)
	}
	tiles := draw.Tiles{
		Rows: 2, Cols: len(rtts), PadX: 8 * vg.Millimeter, PadY: 5 * vg.Millimeter,
		PadTop: headHeight + 3*vg.Millimeter, PadBottom: 2 * vg.Millimeter,
		PadLeft: 2 * vg.Millimeter, PadRight: 5 * vg.Millimeter,
	}
	for y, op := range []string{opPut, opGet} {
		for x, rtt := range rtts {
			cells := slices.DeleteFunc(slices.Clone(r.Cells), func(c cell) bool {
				return !c.charted() || c.Op != op || c.RTT != rtt
			})
			if len(cells) > 0 {
				latencyPlot(cells).Draw(tiles.At(whole, x, y))
			}
		}
	}
	return writePNG(file, img)
}

// latencyPlot plots cells that differ only in their rate, on logarithmic axes.
func latencyPlot(cells []cell) *plot.Plot {
	p := plot.New()
	p.Title.Text = fmt.Sprintf("%s, %g ms round trip",
		map[string]string{opPut: "Puts", opGet: "Linearizable gets"}[cells[0].Op],
		millis(cells[0].RTT))
	p.X.Label.Text = "requests per second"
	p.X.Scale, p.Y.Scale = plot.LogScale{}, plot.LogScale{}
	p.X.Padding, p.Y.Padding = 0, 0
	p.Add(plotter.NewGrid())
	least, most := math.Inf(1), 0.0
	for n, name := range []string{kvorumName, etcdName} {
		for _, tail := range []bool{false, true} {
			curve := &plotter.Line{LineStyle: percentileStyle(n, tail)}
			for _, c := range cells {
				l := c.Systems[name]
				point := plotter.XY{X: float64(c.Rate), Y: millis(l.P50)}
				if tail {
					point.Y = millis(l.P99)
				}
				curve.XYs = append(curve.XYs, point)
				least, most = min(least, point.Y), max(most, point.Y)
				p.Add(unpaddedPlotter{&plotter.Scatter{
					XYs: plotter.XYs{point}, GlyphStyle: glyphStyle(n, l.Overloaded),
				}})
			}
			p.Add(unpaddedPlotter{curve})
		}
	}
	const margin = 1.25
	var rates, latencies plot.ConstantTicks
	for _, c := range cells {
		rates = append(rates, plot.Tick{Value: float64(c.Rate), Label: fmt.Sprint(c.Rate)})
	}
	p.X.Min, p.X.Max = rates[0].Value/margin, rates[len(rates)-1].Value*margin
	p.Y.Min, p.Y.Max = least/margin, most*margin
	for _, tick := range decades(p.Y.Min, p.Y.Max) {
		digit := math.Round(tick.Value / step(tick.Value*1.001, math.Floor))
		if digit == 1 || digit == 2 || digit == 5 || most < 4*least {
			tick.Label = fmt.Sprintf("%.5g", tick.Value)
		}
		latencies = append(latencies, tick)
	}
	p.X.Tick.Marker, p.Y.Tick.Marker = rates, latencies
	return p
}

// percentileStyle returns a system's solid line for the median, or its dashed line for the tail.
func percentileStyle(system int, tail bool) draw.LineStyle {
	style := draw.LineStyle{Color: lineStyles[system].colour, Width: vg.Points(1.8)}
	if tail {
		style.Width, style.Dashes = vg.Points(1), []vg.Length{vg.Points(4), vg.Points(3)}
	}
	return style
}

func glyphStyle(system int, overloaded bool) draw.GlyphStyle {
	s := lineStyles[system]
	if overloaded {
		return draw.GlyphStyle{Color: s.colour, Shape: draw.CrossGlyph{}, Radius: vg.Points(6)}
	}
	return draw.GlyphStyle{Color: s.colour, Shape: s.shape, Radius: vg.Points(3)}
}
