package bootstrap

import (
	"strings"
	"testing"
)

// TestHowToReplace checks that a learner is not replaced, which would make it a voter.
func TestHowToReplace(t *testing.T) {
	for learner, want := range map[bool]string{
		false: "kvorum member replace a http://new:2380", true: "kvorum member remove a",
	} {
		var lost Member
		lost.ID, lost.IsLearner = 0xa, learner
		got := HowToReplace(new(Cluster), lost, []string{"http://new:2380"})
		if !strings.Contains(got, want) {
			t.Errorf("learner %t: %q lacks %q", learner, got, want)
		}
	}
}
