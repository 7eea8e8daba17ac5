package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

// report holds all results of a benchmark run.
type report struct {
	Facts facts       `json:"facts"`
	Runs  int         `json:"runs"`
	Quick bool        `json:"quick"`
	Rows  []rowResult `json:"rows"`
	// Big holds the large-database results, if that benchmark was run.
	Big map[string][]bigRun `json:"big_store,omitempty"`
	// Figures holds standalone measurements.
	Figures []figure `json:"figures,omitempty"`
	// Path holds the put trace summary for each system.
	Path map[string]putPath `json:"path,omitempty"`
	// Background holds the results of puts under background activity.
	Background []backgroundResult `json:"beside,omitempty"`
	// Origins records when each part was measured, by --only name.
	Origins map[string]origin `json:"origins"`
	// Subject, Peer and Stub are the keys of the maps above.
	Subject string `json:"subject"`
	Peer    string `json:"peer"`
	Stub    string `json:"stub"`
	// Others lists additional systems on which some rows were measured.
	Others []string `json:"others,omitempty"`
}

// writeJSON renders everything that was measured, run by run.
func (r report) writeJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(r)
}

// writeMarkdown renders the facts and the tables.
func (r report) writeMarkdown(w io.Writer) error {
	var b strings.Builder
	r.facts(&b)
	r.rowTable(&b)
	r.ceilingTable(&b)
	r.othersTable(&b)
	r.bigTable(&b)
	r.figureTable(&b)
	r.backgroundTable(&b)
	r.pathTable(&b)
	_, err := io.WriteString(w, b.String())
	return err
}

func (r report) facts(b *strings.Builder) {
	f := r.Facts
	fmt.Fprintf(b,
		"Measured on %s: %s, %d cores, %d MiB, Linux %s, %s; a synced 4 KiB write takes %.0f µs.\n",
		f.Date, f.CPU, f.Cores, f.MemoryMiB,
		f.Kernel, f.FileSystem, f.Sync.Seconds()*1e6)
	generator := "the built-in load generator"
	if f.Benchmark != "" {
		generator = "etcd's benchmark tool " + f.Benchmark + " (which repeats one value)"
	}
	fmt.Fprintf(b,
		"Kvorum at commit %s, etcd %s, %s, all built with %s without cgo, "+
			"as they are distributed; fsync %s.\n", f.Commit, f.Etcd, generator, f.Go, f.Fsync)
	fmt.Fprintf(b,
		"Three members of each system share this machine with the load tool, and runs alternate. "+
			"Values of %d bytes, %d keys of %d bytes.\n", valueSize, keySpace, keySize)
	fmt.Fprintf(b, "Each cell shows the median (minimum to maximum) of %d runs.", r.Runs)
	if r.mixed() {
		b.WriteString("\nSome parts were measured in other runs on the same hardware; " +
			"table.json records the date, commit and number of runs of each part.")
	}
	if r.Quick {
		b.WriteString(" **Quick mode: a tenth of the requests; the results are only indicative.**")
	}
	b.WriteString("\n")
}

// column is one metric in the table.
type column struct {
	name   string // the second word of a target's key
	title  string
	value  func(sample) float64
	format string
}

var columns = []column{
	{"rate", "throughput, /s", func(s sample) float64 { return s.Throughput }, "%.0f"},
	{"p50", "p50, ms", func(s sample) float64 { return s.P50.Seconds() * 1e3 }, "%.2f"},
	{"p99", "p99, ms", func(s sample) float64 { return s.P99.Seconds() * 1e3 }, "%.2f"},
	{"cpu", "server CPU, s per 100,000", func(s sample) float64 { return s.CPU.Seconds() }, "%.2f"},
	{
		"resident", "resident, MiB, all members",
		func(s sample) float64 { return float64(s.Resident) / (1 << 20) }, "%.0f",
	},
	{
		"peak", "peak resident, MiB",
		func(s sample) float64 { return float64(s.Peak) / (1 << 20) }, "%.0f",
	},
}

func (r report) rowTable(b *strings.Builder) {
	if len(r.Rows) == 0 {
		return
	}
	fmt.Fprintf(b, "\n"+
		"| workload | metric | %s | %s | ratio | target |\n"+
		"|---|---|--:|--:|--:|---|\n",
		r.Subject, r.Peer)
	for _, row := range r.Rows {
		title := row.Title
		for _, c := range columns {
			s, p := spreadOf(row.Samples[r.Subject], c.value), spreadOf(row.Samples[r.Peer],
				c.value)
			fmt.Fprintf(b, "| %s | %s | %s | %s | **%.2f** | %s |\n", title, c.title,
				s.cell(c.format), p.cell(c.format), ratio(s, p),
				r.checkTarget(row.Name+" "+c.name, ratio(s, p)))
			title = ""
		}
	}
	for _, row := range r.Rows {
		if row.Unsettled > 0 {
			fmt.Fprintf(b,
				"\n"+
					"%s: %d runs were disturbed: a server was still busy in the background, or "+
					"CPU steal exceeded 10 percent.\n",
				row.Title, row.Unsettled)
		}
	}
}

func (s spread) cell(format string) string {
	return fmt.Sprintf(format+" ("+format+" to "+format+")", s.Median, s.Min, s.Max)
}

// ceilingTable renders the results of the stub server.
func (r report) ceilingTable(b *strings.Builder) {
	first := true
	rate := columns[0]
	for _, row := range r.Rows {
		samples := row.Samples[r.Stub]
		if len(samples) == 0 {
			continue
		}
		if first {
			b.WriteString("\n" +
				"Baseline: the same workloads against three grpc-go stub servers that respond " +
				"immediately and store nothing.\n\n" +
				"| workload | stub, /s | server CPU, s per 100,000 | " + r.Subject + " / stub | " +
				r.Peer + " / stub |\n|---|--:|--:|--:|--:|\n")
			first = false
		}
		stub := spreadOf(samples, rate.value)
		fmt.Fprintf(b, "| %s | %s | %s | %.0f %% | %.0f %% |\n", row.Title, stub.cell(rate.format),
			spreadOf(samples, columns[3].value).cell("%.2f"),
			100*ratio(spreadOf(row.Samples[r.Subject], rate.value), stub),
			100*ratio(spreadOf(row.Samples[r.Peer], rate.value), stub))
	}
}

// othersTable renders the additional systems.
func (r report) othersTable(b *strings.Builder) {
	for _, other := range r.Others {
		for _, row := range r.Rows {
			samples := row.Samples[other]
			if len(samples) == 0 {
				continue
			}
			fmt.Fprintf(b,
				"\n"+
					"%s, compared with %s:\n\n"+
					"| metric | %s | %s | ratio | target |\n"+
					"|---|--:|--:|--:|---|\n",
				row.Title, other, r.Subject, other)
			for _, c := range columns {
				s, p, verdict := spreadOf(row.Samples[r.Subject], c.value), spreadOf(samples,
					c.value), ""
				if c.name == "rate" {
					verdict = r.checkTarget(row.Name+" "+other, ratio(s, p))
				}
				fmt.Fprintf(b, "| %s | %s | %s | **%.2f** | %s |\n", c.title, s.cell(c.format),
					p.cell(c.format), ratio(s, p), verdict)
			}
		}
	}
}

// figure is a standalone measurement with one value per run.
type figure struct {
	Name   string               `json:"name"` // key of its target
	Title  string               `json:"title"`
	Values map[string][]float64 `json:"values"` // by system
}

// figureTable renders the standalone measurements. A target applies to the ratio, or to the value
// itself if only one system was measured.
func (r report) figureTable(b *strings.Builder) {
	if len(r.Figures) == 0 {
		return
	}
	fmt.Fprintf(b, "\n| metric | %s | %s | ratio | target |\n|---|--:|--:|--:|---|\n", r.Subject,
		r.Peer)
	same := func(f float64) float64 { return f }
	for _, f := range r.Figures {
		s := spreadOf(f.Values[r.Subject], same)
		if len(f.Values[r.Peer]) == 0 {
			fmt.Fprintf(b, "| %s | %s | | | %s |\n", f.Title, s.cell("%.0f"),
				r.checkTarget(f.Name, s.Median))
			continue
		}
		p := spreadOf(f.Values[r.Peer], same)
		fmt.Fprintf(b, "| %s | %s | %s | **%.2f** | %s |\n", f.Title, s.cell("%.0f"),
			p.cell("%.0f"), ratio(s, p), r.checkTarget(f.Name, ratio(s, p)))
	}
}

// bigTable renders the large-database results.
func (r report) bigTable(b *strings.Builder) {
	if r.Big == nil {
		return
	}
	s, p := r.Big[r.Subject], r.Big[r.Peer]
	fmt.Fprintf(b,
		"\n"+
			"One member with %d keys of %d bytes and values of %d bytes, written by %d clients. "+
			"Median (minimum to maximum) of %d fresh members, each restarted once after SIGTERM "+
			"and once after SIGKILL.\n\n",
		p[0].Keys, bigKeySize, valueSize, manyClients, len(p))
	fmt.Fprintf(b, "| metric | %s | %s | ratio | target |\n|---|--:|--:|--:|---|\n", r.Subject,
		r.Peer)
	line := func(name, title, format string, value func(bigRun) float64) {
		x, y := spreadOf(s, value), spreadOf(p, value)
		text := func(v spread) string {
			if v.Min == v.Max {
				return fmt.Sprintf(format, v.Median)
			}
			return v.cell(format)
		}
		fmt.Fprintf(b, "| %s | %s | %s | **%.2f** | %s |\n", title, text(x), text(y), ratio(x, y),
			r.checkTarget(bigStoreName+" "+name, ratio(x, y)))
	}
	line("", "keys, as counted by the member", "%.0f", func(r bigRun) float64 {
		return float64(r.Keys)
	})
	line("", "puts while loading, /s", "%.0f", func(r bigRun) float64 { return r.LoadRate })
	line("resident", "resident after the load, MiB", "%.0f", func(r bigRun) float64 {
		return mib(r.Loaded.ResidentBytes)
	})
	line("", "peak resident during the load, MiB", "%.0f", func(r bigRun) float64 {
		return mib(r.Loaded.PeakBytes)
	})
	line("", "disk, database, MiB", "%.0f", func(r bigRun) float64 { return mib(r.StateBytes) })
	line("", "disk, Raft log, MiB", "%.0f", func(r bigRun) float64 { return mib(r.LogBytes) })
	line("disk", "disk, total, MiB", "%.0f", func(r bigRun) float64 {
		return mib(r.StateBytes + r.LogBytes)
	})
	for _, kind := range []struct {
		title string
		of    func(bigRun) restart
	}{
		{"SIGTERM", func(r bigRun) restart { return r.Clean }},
		{"SIGKILL", func(r bigRun) restart { return r.Killed }},
	} {
		line("restart", "restart after "+kind.title+" to the first linearizable read, s", "%.2f",
			func(r bigRun) float64 { return kind.of(r).FirstRead.Seconds() })
		line("", "resident after that restart, MiB", "%.0f", func(r bigRun) float64 {
			return mib(kind.of(r).Usage.ResidentBytes)
		})
		line("", "CPU used by that restart, s", "%.2f", func(r bigRun) float64 {
			return kind.of(r).Usage.CPU.Seconds()
		})
	}
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

func mebibytes(bytes float64) string { return fmt.Sprintf("%.0f MiB", bytes/(1<<20)) }

// subjects returns the two systems being compared.
func (t *tools) subjects() []subject { return []subject{t.subject, t.peer} }
