package drills

import (
	"fmt"
	"strings"
	"testing"
)

// topology is the number of machines. Two voters always have a witness.
type topology struct{ voters, learners int }

// features is a set of the options in which installations differ.
type features uint

const (
	autopilot features = 1 << iota
	secured            // mTLS and authentication
	logical            // two logical clusters
	archive
	budget   // a memory budget
	migrated // the voters' directories were etcd's
	pods     // the members of a StatefulSet
	embedded // in an application; only simulated
	waldir   // a separate Raft log; in one real installation
)

var featureNames = []string{
	"autopilot", "mTLS with authentication", "logical clusters", "archive", "memory budget",
	"migrated from etcd", "pods",
}

func (f features) has(all features) bool { return f&all == all }

// installation is a column of the matrix.
type installation struct {
	name string
	topology
	features
}

// installations has every pair of values, but not every combination.
var installations = []installation{
	{"one", topology{1, 0}, secured | logical | archive | migrated},
	{"one-pod", topology{1, 0}, autopilot | budget | pods},
	{"two", topology{2, 0}, autopilot | archive | budget | migrated},
	{"two-pods", topology{2, 0}, secured | logical | pods},
	{"three", topology{3, 0}, autopilot | logical},
	{"three-etcd", topology{3, 0}, secured | budget | migrated},
	{"three-pods", topology{3, 0}, autopilot | secured | logical | archive | budget | pods},
	{"three-wal", topology{3, 0}, archive | waldir},
	{"learner", topology{3, 1}, autopilot | secured | logical | archive | budget},
	{"learner-etcd", topology{3, 1}, migrated},
}

// redundant reports whether every store survives the loss of a machine.
func (i installation) redundant() bool { return i.voters > 1 }

func (i installation) describe() string {
	parts := []string{[]string{"one voter", "two voters, witness", "three voters"}[i.voters-1]}
	if i.learners > 0 {
		parts = append(parts, "learner")
	}
	for bit, name := range featureNames {
		if i.has(1 << bit) {
			parts = append(parts, name)
		}
	}
	if i.has(waldir) {
		parts = append(parts, "separate Raft log")
	}
	return strings.Join(parts, ", ")
}

// pairs returns the installation's values, two at a time.
func (i installation) pairs() (pairs []string) {
	values := []string{fmt.Sprintf("%+v", i.topology)}
	for bit, name := range featureNames {
		value := fmt.Sprint(name, "=", i.has(1<<bit))
		for _, earlier := range values {
			pairs = append(pairs, earlier+" and "+value)
		}
		values = append(values, value)
	}
	return pairs
}

func TestInstallationsCoverEveryPair(t *testing.T) {
	seen := make(map[string]bool)
	for _, i := range installations {
		for _, pair := range i.pairs() {
			seen[pair] = true
		}
	}
	for _, size := range []topology{{1, 0}, {2, 0}, {3, 0}, {3, 1}} {
		for f := range features(1) << len(featureNames) {
			if f.has(pods) && (size.learners > 0 || f.has(migrated)) {
				continue // the chart has no learners, and does not take over etcd's volumes
			}
			for _, pair := range (installation{"", size, f}).pairs() {
				if !seen[pair] {
					seen[pair] = true
					t.Errorf("no installation has %s", pair)
				}
			}
		}
	}
}
