package health

import "testing"

func TestDeletedClusterDelaysOnlyWhileItIsCopied(t *testing.T) {
	for code, delays := range map[Code]bool{CatchingUp: true, DeletedCopyMissing: false} {
		s := Store{Name: "1f", Deleted: true, Members: []Member{{Name: "a"}, Absent("b", code, "")}}
		reason, _ := s.obstacle(nil, nil)
		if (reason != "") != delays || s.DelaysReadiness("b", 0) != delays {
			t.Errorf("%s: the obstacle is %q, want a delay: %t", code, reason, delays)
		}
		if s.DelaysReadiness("a", 0) || s.DelaysReadiness("b", retryPatience) {
			t.Errorf("%s delays a machine with a copy, or one without a source", code)
		}
	}
}

func TestDeletedClusterPreventsAStopButIsHealthy(t *testing.T) {
	for _, m := range []Member{
		Absent("b", CatchingUp, ""), Absent("b", CopyFailing, ""), Unknown("b"),
	} {
		s := Store{Name: "1f", Deleted: true, Members: []Member{{Name: "a"}, m}}
		if reason, _ := s.obstacle(nil, nil); reason == "" || !s.Findings().Healthy() {
			t.Errorf("the obstacle is %q, and the findings are %v", reason, s.Findings())
		}
	}
}
