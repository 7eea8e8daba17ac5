package main

import (
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// pictureBytesMax keeps the charts small enough to commit.
const pictureBytesMax = 200 << 10

func TestGrowthChartAndLines(t *testing.T) {
	at := func(cpu time.Duration, rate float64) []sample {
		return []sample{{CPU: cpu * cpuUnit, Throughput: rate}}
	}
	res := growthResult{
		growth: growth{
			name: "keys", title: "puts", x: "keys",
			points: []growthPoint{{x: 10}, {x: 1000}, {x: 1 << 20}},
		}, samples: []map[string][]sample{
			{"kvorum": at(20*time.Microsecond, 5000), "etcd": at(60*time.Microsecond, 2000)},
			{"kvorum": at(30*time.Microsecond, 4000), "etcd": at(250*time.Microsecond, 900)},
			{"kvorum": at(40*time.Microsecond, 3500)},
		},
	}
	file := filepath.Join(t.TempDir(), "keys.png")
	if err := res.draw(file, "kvorum", "etcd"); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	img, err := png.Decode(f)
	if info, _ := f.Stat(); err != nil || info.Size() > pictureBytesMax || img.Bounds().Dx() < 800 {
		t.Errorf("chart has %d bytes: %v", info.Size(), err)
	}
	got := results{Lines: res.lines()}.full()
	for _, want := range []string{
		"![growth-keys](results/growth-keys.png)",
		"| puts: keys 10 | throughput, /s | 5000 | 2000 | **2.50** |",
		"| puts: keys 1048576 | throughput, /s | 3500 |  |",
	} {
		if strings.Count(got, want) != 1 {
			t.Errorf("want one %q in %s", want, got)
		}
	}
}

func TestAxis(t *testing.T) {
	for x, want := range map[float64]string{
		1: "1", 0.1: "0.1", 1000: "1 k", 16000: "16 k", 4096: "4 Ki", 65536: "64 Ki",
		1 << 20: "1 Mi", 1e7: "10 M",
	} {
		if got := short(x); got != want {
			t.Errorf("%v: got %q, want %q", x, got, want)
		}
	}
	var labels []string
	for _, tick := range decades(1, 100) {
		if tick.Label != "" {
			labels = append(labels, tick.Label)
		}
	}
	if !slices.Equal(labels, []string{"1", "10", "100"}) {
		t.Errorf("labels %q", labels)
	}
}

func TestGrowths(t *testing.T) {
	all := growths(false, growthKeys)
	for _, g := range all {
		for i, p := range g.points {
			if p.load.drive == nil {
				t.Errorf("%s: point %d has no driver", g.name, i)
			}
			if p.load.total < 1 || i > 0 && p.x <= g.points[i-1].x {
				t.Errorf("%s: point %d has %d requests at %d", g.name, i, p.load.total, p.x)
			}
		}
	}
	if got := len(growths(false, growthKeysMax)[0].points); got != 5 {
		t.Errorf("%d points up to ten million keys", got)
	}
}
