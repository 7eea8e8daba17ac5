package drills

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

// TestSimulatedDrills runs stories such as this one, in which a fault strikes 40 ms after the third
// action of the operator in the procedure that follows it:
//
//	3+0 autopilot logical: power 2 at 3 +40ms for 5s, new-disks, quorum-loss
func TestSimulatedDrills(t *testing.T) {
	simrun.Suite{
		First: []string{
			"1+0 autopilot archive: replace-leader, add-remove-machine",
			"3+0: return-to-new-leader",
			"3+0 secured logical waldir: outage",
			"2+0 autopilot logical pods: no-space 1 at 1 +259ms for 7.72s, undelete-tenant",
			"2+0 autopilot: new-disks",
			"1+0 logical archive: restore-older-snapshot",
			"1+0 logical archive: recover-old-disk",
			"3+1: kill 4 at 1 +5ms for 20s, new-addresses",
			"3+0: faulty-links, busy-machines",
			"3+0 logical: lossy-tenant-leader",
			"1+0 logical archive waldir: copy-directory, unmounted-log, recover-set-aside",
			"2+0 logical budget waldir: storage-errors 2 at 3 +2.871s for 11.04s, " +
				"storage-errors 1 at 8 +205ms for 25.4s, new-disks",
			"2+0 logical archive waldir: read-errors 1 at 6 +9ms for 24.32s, " +
				"read-errors 1 at 2 +8ms for 1.56s, restore-archive",
			"3+0 logical budget waldir: two-roots, second-recovery",
		},
		Generate: generateStory, Run: runStory, Swept: sweptStories(t),
		Accepts: func(story string) bool { return strings.Contains(story, "+") },
	}.Test(t)
}

// featureWords are the features in a story. etcd does not run in the simulation.
var featureWords = []string{"autopilot", "secured", "logical", "archive", "budget", "", "pods",
	"embedded", "waldir"}

var (
	// realOnly procedures need another release, or real memory.
	realOnly = []string{"rolling-upgrade", "full-memory"}
	// firstOnly procedures adjust the machines before the installation.
	firstOnly = []string{
		"revoke-certificates", "repair-database", "corrupt-alarm", "full-disk", "full-quota",
		"salvage", "follow-changes", "recover-during-join",
	}
	// lastOnly procedures leave settings for which the others have no steps.
	lastOnly = []string{"enable-tls", "change-settings", "full-quota", "corrupt-alarm",
		"initial-snapshot"}
)

func generateStory(seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 0))
	i := installation{topology: pick(rng, []topology{{1, 0}, {2, 0}, {3, 0}, {3, 0}, {3, 1},
		{3, 1}})}
	head := fmt.Sprintf("%d+%d", i.voters, i.learners)
	for bit, word := range featureWords {
		f := features(1 << bit)
		excluded := f == migrated || f >= pods && i.learners > 0 ||
			f == embedded && i.features&(secured|logical|pods) != 0 ||
			f == waldir && i.features&(pods|embedded) != 0
		excluded = excluded || f == secured && rng.IntN(2) == 0 // handshakes double the CPU time
		if rng.IntN(2) == 0 && !excluded {
			i.features, head = i.features|f, head+" "+word
		}
	}
	// A few kinds of fault for each seed find more than all kinds in every seed.
	kinds := []simrun.Fault{pick(rng, faultKinds), pick(rng, faultKinds)}
	var steps []string
	for left := 1 + rng.IntN(1+rng.IntN(3)); left > 0; {
		p := pick(rng, procedures)
		if !p.applies(i) || slices.Contains(realOnly, p.name) || slices.Contains(steps, p.name) ||
			len(steps) > 0 && slices.Contains(firstOnly, p.name) ||
			left > 1 && slices.Contains(lastOnly, p.name) {
			continue
		}
		for range rng.IntN(4) {
			steps = append(steps, fault{
				kind: pick(rng, kinds), machine: 1 + rng.IntN(i.voters+i.learners),
				action:   1 + rng.IntN(1+rng.IntN(14)),
				delay:    between(rng, 5*time.Millisecond, 3*time.Second),
				duration: between(rng, 200*time.Millisecond, 30*time.Second),
			}.String())
		}
		if steps, left = append(steps, p.name), left-1; p.name == "enable-archive" {
			i.features |= archive
		}
	}
	return head + ": " + strings.Join(steps, ", ")
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

// between returns a duration whose logarithm is distributed evenly.
func between(rng *rand.Rand, low, high time.Duration) time.Duration {
	factor := math.Pow(float64(high/low), rng.Float64())
	return time.Duration(float64(low) * factor).Round(low / 5)
}

func parseInstallation(text string) (i installation, err error) {
	if _, err := fmt.Sscanf(text, "%d+%d", &i.voters, &i.learners); err != nil {
		return i, fmt.Errorf("invalid installation %q: expected VOTERS+LEARNERS FEATURE...", text)
	}
	for _, word := range strings.Fields(text)[1:] {
		bit := slices.Index(featureWords, word)
		if bit < 0 {
			return i, fmt.Errorf("unknown feature %q: expected one of %v", word, featureWords)
		}
		i.features |= 1 << bit
	}
	return i, nil
}

func runStory(t testing.TB, w *simos.World, story string) {
	head, steps, _ := strings.Cut(story, ": ")
	i, err := parseInstallation(head)
	harness.Must(t, err)
	*patience = 3 * time.Minute
	d := newDrill(t, environment{binary: simrun.Kvorum, world: w, apiServer: addServiceAccount(t)},
		i)
	d.startCallFault()
	known := slices.Concat(procedures, linkProcedures)
	for step := range strings.SplitSeq(steps, ", ") {
		at := slices.IndexFunc(known, func(p procedure) bool { return p.name == step })
		if at < 0 {
			f, err := parseFault(step)
			d.must(err)
			d.faults.armed = append(d.faults.armed, f)
			continue
		}
		d.transcript.Println("procedure", step)
		known[at].run(d)
		d.verify()
		if !strings.HasSuffix(steps, step) {
			d.tidy()
			d.faults.actions = 0
		}
	}
	if d.faults.call.MayLoseData() {
		d.verifyAfterPowerLoss()
	}
}

// joinFlag matches the flags, and their values, with which a member has joined.
var joinFlag = regexp.MustCompile(`^([^-]|--(name|data-dir|join|initial-|listen-|advertise-))`)

// tidy prepares for the next procedure.
func (d *drill) tidy() {
	d.faults.armed = nil
	d.podsWait.Store(false)
	if d.updateConfiguration(); d.has(logical) && d.learners > 0 { // the last voter needs copies
		d.move(d.tenants()[0], d.voting()...)
		d.move(d.tenants()[1], d.Members[d.learners:]...)
		d.awaitHealthy()
	}
	for _, pattern := range []string{"*.db", "*.image", "backup", "images", "other"} {
		paths, _ := filepath.Glob(d.path(pattern))
		for _, path := range paths {
			d.must(os.RemoveAll(path))
		}
	}
}

// updateConfiguration gives every machine the current list of members.
func (d *drill) updateConfiguration() {
	d.setMembers(slices.Concat(d.voting(), d.Others(d.voting()...))...)
	for _, m := range d.Members {
		m.Flags = slices.DeleteFunc(m.Flags, joinFlag.MatchString)
		if isLearner(m) {
			d.setJoin(m, d.Members[0].ClientURL())
		} else if !d.has(pods) {
			m.Initial = d.voting()
		}
	}
}
