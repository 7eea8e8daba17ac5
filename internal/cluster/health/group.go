package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxRepeats limits the findings of logical clusters that a Group shows.
const maxRepeats = 3

// Group presents the findings with one code, and their consequences, to a human reader.
type Group struct {
	// Severity is the highest one, including the consequences.
	Severity Severity `json:"severity"`
	// Findings is not empty. More describes the findings that it omits, or is "".
	Findings Findings `json:"findings"`
	More     string   `json:"more,omitempty"`
	// Consequences has a group with one finding for each code.
	Consequences []Group `json:"consequences,omitempty"`
}

// Group returns the causes among sorted findings, with the most severe first. The size of the
// result does not depend on the number of logical clusters.
func (all Findings) Group() []Group {
	stores := make(map[string]Findings)
	for _, f := range all {
		stores[f.Cluster] = append(stores[f.Cluster], f)
	}
	var causes Findings
	consequences := make(map[Code]Findings)
	for _, f := range all {
		if cause := f.rootCause(stores); cause == f.Code {
			causes = append(causes, f)
		} else {
			consequences[cause] = append(consequences[cause], f)
		}
	}
	groups := []Group{}
	for _, same := range causes.byCode() {
		// The logical clusters on a machine repeat what its member of the root reports.
		shown := len(same.Where(func(f Finding) bool { return f.Cluster == "" }))
		if same[0].Code == ZoneCritical { // each store has its own placement and command
			shown += maxRepeats
		}
		if same[0].has(renewable) {
			same, shown = same.firstOfEachExpiry()
		}
		g := same.abridge(cmp.Or(shown, maxRepeats))
		for _, effect := range consequences[same[0].Code].byCode() {
			c := effect.abridge(1)
			if g.Consequences = append(g.Consequences, c); c.Severity.rank() < g.Severity.rank() {
				g.Severity = c.Severity
			}
		}
		groups = append(groups, g)
	}
	slices.SortStableFunc(groups, func(a, b Group) int {
		return a.Severity.rank() - b.Severity.rank()
	})
	return groups
}

// rootCause follows the causes in the table, which have no cycles. If two findings both concern a
// member, one can explain the other only on the same machine or at an end of the same link, and
// otherwise only in the same store.
func (f Finding) rootCause(stores map[string]Findings) Code {
	for _, code := range f.Code.row().causes {
		for _, cause := range slices.Concat(stores[f.Cluster], stores[""]) {
			related := cause.Cluster == f.Cluster
			if cause.Member != "" && f.Member != "" {
				related = cause.Member == f.Member || cause.peer == f.Member
			}
			if cause.Code == code && related {
				return cause.rootCause(stores)
			}
		}
	}
	return f.Code
}

func (all Findings) byCode() (lists []Findings) {
	for _, f := range all {
		i := slices.IndexFunc(lists, func(l Findings) bool { return l[0].Code == f.Code })
		if i < 0 {
			i, lists = len(lists), append(lists, nil)
		}
		lists[i] = append(lists[i], f)
	}
	return lists
}

// abridge returns a group with at most n of the findings.
func (all Findings) abridge(n int) Group {
	n = min(n, len(all))
	g, clusters := Group{Severity: all[0].Severity, Findings: all[:n]}, make(map[string]bool)
	if n == len(all) {
		return g
	}
	for _, f := range all {
		clusters[f.Cluster] = true
	}
	var more []string
	if own := len(all[n:].Where(func(f Finding) bool { return f.Cluster == "" })); own > 0 {
		more = append(more, fmt.Sprintf("%d more like this", own))
	}
	if delete(clusters, ""); len(clusters) > 0 {
		more = append(more, textutil.Pluralize(len(clusters), "logical cluster")+" affected")
	}
	g.More = strings.Join(more, "; ")
	return g
}
