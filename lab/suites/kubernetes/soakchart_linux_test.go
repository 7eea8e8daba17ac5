package kubernetes

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

var soakSeries = [...]string{
	"resident memory (MiB)", "goroutines", "file descriptors", "disk (MiB)", "median latency (ms)",
}

// soakSample has a value for each of soakSeries.
type soakSample [len(soakSeries)]float64

func (s soakSample) String() string {
	var parts []string
	for i, name := range soakSeries {
		parts = append(parts, fmt.Sprintf("%s %.1f", name, s[i]))
	}
	return strings.Join(parts, ", ")
}

const (
	minSoakSamples = 20
	// growthFactor is the rise between two quarters of a run that counts as growth.
	growthFactor = 1.05
	// growthCount also counts as growth for goroutines and descriptors, so that leaking one for
	// each fault is detected.
	growthCount = 10
)

func column(samples []soakSample, i int) (values []float64) {
	for _, s := range samples {
		values = append(values, s[i])
	}
	return values
}

// growing returns the series whose minimum rises from the second quarter of the samples to the
// third, and again to the last. The first quarter is the warm-up. Minimums ignore the sawtooth of
// garbage collection and compaction.
func growing(samples []soakSample) (names []string) {
	n := len(samples)
	for i, name := range soakSeries {
		values := column(samples, i)
		lowest := func(quarter int) float64 {
			return slices.Min(values[quarter*n/4 : (quarter+1)*n/4])
		}
		isCount := name == "goroutines" || name == "file descriptors"
		rose := func(quarter int) bool {
			from, to := lowest(quarter-1), lowest(quarter)
			return to > growthFactor*from || isCount && to >= from+growthCount
		}
		if n >= minSoakSamples && rose(2) && rose(3) {
			names = append(names, name)
		}
	}
	return names
}

// drawSoak returns an SVG image with one panel for each series. Each y axis starts at zero.
func drawSoak(samples []soakSample) []byte {
	const width, height, title = 720, 120, 20
	svg := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" `+
		`font-family="sans-serif" font-size="12" style="background:white">`,
		width, height*len(soakSeries))
	for i, name := range soakSeries {
		values := column(samples, i)
		top := max(slices.Max(values), 1)
		svg = fmt.Appendf(svg, `<g transform="translate(0 %d)"><text y="14">%s: 0 to %.1f, in %d `+
			`rounds</text><path d="M0 %dH%d" stroke="gray"/>`+
			`<polyline fill="none" stroke="navy" points="`,
			i*height, name, top, len(values), height, width)
		for x, v := range values {
			svg = fmt.Appendf(svg, "%d,%.1f ", x*width/max(len(values)-1, 1),
				height-v/top*(height-title))
		}
		svg = append(svg, `"/></g>`...)
	}
	return append(svg, "</svg>\n"...)
}

func TestGrowing(t *testing.T) {
	var samples []soakSample
	for n := range 120 {
		x := float64(n)
		leak, sawtooth, warmUp, step := 700+x, 100+float64(n%25*10), min(x, 40), float64(1+n/100)
		samples = append(samples, soakSample{sawtooth, leak, warmUp, step, 1})
	}
	if got := growing(samples); !slices.Equal(got, []string{"goroutines"}) {
		t.Errorf("growing: %q, want only the goroutines", got)
	}
}
