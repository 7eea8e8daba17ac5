package statuscmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// statusBundle is the file that "kvorum status --bundle" writes.
type statusBundle struct {
	Created       time.Time          `json:"created"`
	ClientVersion string             `json:"client_version"`
	Findings      health.Findings    `json:"findings"`
	Status        []memberops.Status `json:"status"`
	// Facts reproduce the findings.
	Facts   health.Facts               `json:"facts"`
	Members map[string]json.RawMessage `json:"members"`
}

// saveBundle writes a bundle, and reports on out what it covers.
func saveBundle(out io.Writer, path string, r *memberops.Assessment) error {
	if len(r.Bundle) == 0 && r.BundleErr != nil {
		return fmt.Errorf("status: failed to collect the bundle, which requires the root role: %w",
			r.BundleErr)
	}
	b := statusBundle{
		Created: time.Now().UTC(), ClientVersion: buildinfo.Version, Findings: r.Findings,
		Facts: r.Facts, Members: r.Bundle,
	}
	for _, row := range r.Rows {
		row.FullQuotas, row.Findings = nil, nil // the prefixes are keys
		if b.Status = append(b.Status, row); r.Bundle[row.ID] == nil {
			fmt.Fprintf(out, "no diagnostics from %s: it is unreachable, or runs etcd\n",
				cmp.Or(row.Name, row.ID, row.Endpoint))
		}
	}
	text, err := json.MarshalIndent(b, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("status: failed to save the bundle: %w", err)
	}
	fmt.Fprintf(out, "saved the diagnostics of %s to %s; it has names, addresses and paths, "+
		"but no keys, values or credentials\n", textutil.Pluralize(len(r.Bundle), "member"), path)
	return nil
}
