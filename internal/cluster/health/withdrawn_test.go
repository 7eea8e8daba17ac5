package health

import (
	"strings"
	"testing"
)

func TestWithdrawn(t *testing.T) {
	list := strings.Fields
	w := Withdrawn{
		Revoked: list("1 2"), CAs: list("old"), CurrentCAs: list("new"),
		ArchiveKeys: list("leaked"),
	}
	expect := func(a Accepted, want string) {
		t.Helper()
		var got string
		for _, o := range w.Check(a) {
			got += o.Detail
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%+v: got %q, want %q", a, got, want)
		}
	}
	expect(Accepted{Revoked: list("3 2 1"), CAs: list("new"), ArchiveKeys: list("own")}, "")
	expect(Accepted{CAs: list("unrelated")}, "")
	expect(Accepted{}, "revoked certificates") // as from release 0.5.0, or without the setting
	expect(Accepted{Revoked: list("1"), CAs: list("new")}, "revoked certificates")
	expect(Accepted{Revoked: w.Revoked, ArchiveKeys: list("own leaked")}, "archive key")
	expect(Accepted{Revoked: w.Revoked, CAs: list("new old")}, "a CA that a rotation has retired")
	w.Rebuilt = true
	expect(Accepted{Revoked: w.Revoked, CAs: list("new old")}, "from before the rebuild")
	expect(Accepted{Revoked: w.Revoked, CAs: list("new")}, "")
	w.Unrevoked = list("app")
	expect(Accepted{Revoked: w.Revoked, CAs: list("new old")}, "certificates of app")
}

func TestRemedyForRevokedPeers(t *testing.T) {
	for _, lists := range []string{"1 1 1", "2 1 1"} {
		var s Store
		for i, summary := range strings.Fields(lists) {
			s.Members = append(s.Members, Member{
				ID: hex(uint64(i + 1)), Running: true,
				Safeguards: map[string]string{"shared-crl-file": summary},
			})
		}
		for _, code := range []Code{NoLeader, QuorumLost} {
			remedy := s.finding(s.Members[0], Observation{Code: code}).Remedy
			if strings.Contains(remedy, "revocation") != (lists == "2 1 1") {
				t.Errorf("%s with the lists %s: got %q", code, lists, remedy)
			}
		}
	}
}

func TestMissedStepOfARotation(t *testing.T) {
	w := Withdrawn{
		CurrentCAs: []string{"new", "old"}, Step: "switch", StepCAs: [][]string{{"new", "old"}},
	}
	for _, cas := range [][]string{{"old"}, {"old", "new"}} {
		if got := w.Check(Accepted{CAs: cas}); len(got) != 1 || got[0].Severity != Warning {
			t.Errorf("with the CAs %v: got %v, want a warning", cas, got)
		}
	}
	if got := w.Check(Accepted{CAs: []string{"new", "old"}}); len(got) > 0 {
		t.Error("with the current step: got", got)
	}
}
