package sim

import (
	"math/rand/v2"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// One of every scenarioPeriod seeds restores machine images, and another makes its mistakes in a
// cluster with a learner.
const scenarioPeriod, imagesScenario, learnerScenario = 8, 2, 6

// drawImages draws a backup that copies one machine after the other, a total loss, and a restore in
// which the machines boot in any order within a few seconds.
func drawImages(rng *rand.Rand, members int) (steps []mistake) {
	add := func(kind mistakeKind, machine int, then time.Duration) {
		steps = append(steps, mistake{
			kind: kind, machines: []group.MemberID{group.MemberID(machine + 1)}, then: then,
		})
	}
	for _, i := range rng.Perm(members) {
		if rng.IntN(4) != 0 {
			add(mistakeStop, i, pick(rng, 0, 3*time.Second))
		}
		add(mistakeCopy, i, 0)
		add(mistakeStart, i, pick[time.Duration](rng, 8, 8, 30)*time.Second)
	}
	for i := range members {
		add(mistakeKill, i, 0)
	}
	for _, i := range rng.Perm(members) {
		add(mistakeRevert, i, pick[time.Duration](rng, 0, 700, 2400)*time.Millisecond)
	}
	steps[len(steps)-1].then = settleTime
	return steps
}

// demote makes a machine a learner, unless it is down or has no leader.
func (s *site) demote(m *machine) {
	p := m.process
	if p == nil || !p.driver.BeginChange() {
		return
	}
	change, _, err := p.driver.CheckChange(group.Reconfiguration{
		Learn: []group.MemberID{m.id}, Context: s.driver.Context(nil, ""),
	})
	if err == nil {
		p.driver.ProposeChange(change, func(uint64) bool { return true })
		p.work()
	}
}
