package differential

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness/programs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// metricRow is a line of a table in docs/reference/metrics.md.
var metricRow = regexp.MustCompile("(?m)^\\| `([a-z_]+)` \\|")

// metricsLeftOut returns the metrics that docs/reference/metrics.md lists as not exported.
func metricsLeftOut(t *testing.T) map[string]bool {
	t.Helper()
	repo, err := programs.FindRepo()
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(repo, "docs", "reference", "metrics.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(page), "\n## Left out\n")
	if !found {
		t.Fatal("docs/reference/metrics.md has no section on omitted metrics")
	}
	out := map[string]bool{}
	for _, m := range metricRow.FindAllStringSubmatch(section, -1) {
		out[m[1]] = true
	}
	return out
}

// labelName matches a label name in a series.
var labelName = regexp.MustCompile(`([a-zA-Z_]+)="`)

// metricsOf returns the type and labels of each metric that a side's members export.
func metricsOf(ctx context.Context, s *side) (map[string]string, error) {
	out := map[string]string{}
	for _, m := range s.cluster.Members {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.Client+"/metrics",
			nil)
		if err != nil {
			return nil, err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(resp.Body)
		if err := resp.Body.Close(); err != nil {
			return nil, err
		}
		if err != nil {
			return nil, err
		}
		name, kind := "", ""
		for line := range bytes.Lines(text) {
			if f := strings.Fields(string(line)); len(f) == 4 && f[1] == "TYPE" {
				name, kind = f[2], f[3]
			} else if name != "" && bytes.HasPrefix(line, []byte(name)) {
				var labels []string
				for _, l := range labelName.FindAllSubmatch(line, -1) {
					if label := string(l[1]); label != "le" && label != "quantile" {
						labels = append(labels, label)
					}
				}
				slices.Sort(labels)
				out[name], name = fmt.Sprintf("%s by %q", kind, labels), ""
			}
		}
	}
	return out, nil
}

// TestMetricsHaveEtcdsNames checks that every etcd metric is exported with the same type and
// labels, except those listed as omitted in docs/reference/metrics.md.
func TestMetricsHaveEtcdsNames(t *testing.T) {
	p := shared.pair
	p.align(t)
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	served := map[*side]map[string]string{}
	for _, s := range []*side{p.etcd, p.subject} {
		maintenance := pb.NewMaintenanceClient(s.conns[0])
		if _, err := maintenance.Hash(ctx, &pb.HashRequest{}); err != nil {
			t.Fatal(err)
		}
		if _, err := maintenance.Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
			t.Fatal(err)
		}
		var err error
		if served[s], err = metricsOf(ctx, s); err != nil {
			t.Fatal(err)
		}
	}
	if len(served[p.etcd]) < 100 {
		t.Fatalf("etcd serves only %d names", len(served[p.etcd]))
	}
	left := metricsLeftOut(t)
	for _, name := range slices.Sorted(maps.Keys(served[p.etcd])) {
		want, got := served[p.etcd][name], served[p.subject][name]
		switch {
		case p.subject.isLogical() && processMetric.MatchString(name): // hidden from tenants
		case got == "" && !left[name]:
			t.Errorf("%s is not served; in etcd it is a %s", name, want)
		case got != "" && got != want:
			t.Errorf("%s is a %s, in etcd a %s", name, got, want)
		}
	}
}

var processMetric = regexp.MustCompile(`^(go|process|os)_`)
