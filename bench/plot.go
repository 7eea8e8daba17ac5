package main

import (
	"errors"
	"fmt"
	"image/color"
	"math"
	"os"

	"gonum.org/v1/plot"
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

func writePNG(file string, img *vgimg.Canvas) (err error) {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_, err = vgimg.PngCanvas{Canvas: img}.WriteTo(f)
	return err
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
