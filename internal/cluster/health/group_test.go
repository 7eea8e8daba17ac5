package health

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/voting"
)

func TestTwoDeadMachinesAreOneCause(t *testing.T) {
	outage := func(name string, why Code) Store {
		return Store{Name: name, Members: []Member{
			Absent("a", why, ""), Absent("b", why, ""), {ID: "c", Name: "c", Running: true},
		}}
	}
	f := Facts{Root: outage("", Unreachable)}
	f.Root.Members[2].Setup = &Setup{Flags: []string{"--config-file=it's"}, Dir: "/a b"}
	for i := range 100 {
		f.Logical = append(f.Logical, outage(fmt.Sprint("t", i), CopyMissing))
	}
	unrelated := healthyStore("other", "def")
	unrelated.Members[2] = Absent("f", CopyMissing, "")
	f.Logical = append(f.Logical, unrelated)

	all := Assess(f).Findings
	all.AddClientFlags([]string{"--user=x"})
	var got []string
	for _, g := range all.Group() {
		for _, g := range append([]Group{g}, g.Consequences...) {
			got = append(got, fmt.Sprint(g.Severity, codesOf(g.Findings), g.More))
		}
	}
	if want := []string{
		"critical[member_unreachable member_unreachable]",
		"critical[quorum_lost]100 logical clusters affected",
		"error[no_leader]100 logical clusters affected",
		"error[copy_missing]100 logical clusters affected",
		"error[copy_missing]",
	}; !slices.Equal(got, want) {
		t.Errorf("groups: %q", got)
	}
	const want = `cd '/a b' && kvorum recover --all --dry-run '--config-file=it'\''s'`
	for _, lost := range all[:2] { // of the root and of a tenant
		if lost.Command != want || lost.Commands[0].Machine != "c" {
			t.Errorf("%v: %+v", lost, lost.Commands)
		}
	}
	f.Redact()
	if lost := Assess(f).Findings[0]; lost.Commands != nil ||
		!strings.Contains(lost.Remedy, `"kvorum recover --help"`) {
		t.Errorf("without the root role: %s", lost.Command)
	}
}

func TestCausesHaveNoCycle(t *testing.T) {
	var visit func(path ...Code)
	visit = func(path ...Code) {
		for _, cause := range path[len(path)-1].row().causes {
			if slices.Contains(path, cause) {
				t.Fatalf("%v leads back to %s", path, cause)
			}
			visit(append(path, cause)...)
		}
	}
	for code := range rows {
		visit(code)
	}
}

func TestZones(t *testing.T) {
	for zones, want := range map[string]string{ // of the machines a to e, of which d is drained
		"12311": "",
		"11222": "", // no placement is better
		"11233": "kvorum cluster move shop --to=a,e,c",
		"11232": "kvorum cluster status shop",
	} {
		s, got := healthyStore("shop", "abc"), ""
		s.Zones, s.Drained = make(map[string]string), []string{"d"}
		for i, zone := range zones {
			s.Zones["abcde"[i:i+1]] = string(zone)
		}
		for _, f := range s.Findings() {
			got += f.Command
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", zones, got, want)
		}
	}
}

func TestRedactHidesLocations(t *testing.T) {
	f := Facts{Root: healthyStore("", "abc"), Logical: []Store{healthyStore("shop", "abc")}}
	for _, s := range f.stores() {
		m := &s.Members[0]
		m.Archive = &memberspb.Archive{Problem: "/mnt"}
		m.Witness = &memberspb.Witness{Location: "/mnt", Problem: "/mnt", Note: "/mnt"}
		s.Members[1].Observe(Observation{Code: WitnessUnusable, Detail: "/mnt"})
		s.Members[2].Witness = &memberspb.Witness{Problem: voting.WitnessNotAddedYet}
	}
	want := codesOf(Assess(f).Findings)
	f.Redact()
	if text, err := json.Marshal(f); err != nil || strings.Contains(string(text), "/mnt") {
		t.Errorf("got %s and %v", text, err)
	}
	if got := codesOf(Assess(f).Findings); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStopNeedsMembersThatKeepServing(t *testing.T) {
	badCertificate := Observation{Code: BadEndpoint,
		Detail: "the server certificate is valid for x"}
	for _, c := range []struct {
		fault             Observation
		affected, canStop string
	}{
		{Observation{Code: DiskLow}, "c", "abc"},
		{Observation{Code: DiskFull}, "c", "c"}, // its startup checks reject that
		{badCertificate, "c", "abc"},
		{badCertificate, "bc", "bc"},
		{Observation{Code: BadEndpoint, Detail: "connection refused"}, "bc", "abc"},
	} {
		f := Facts{Root: healthyStore("", "abc")}
		for _, id := range c.affected {
			f.Root.Member(string(id)).Observe(c.fault)
		}
		for _, m := range f.Root.Members {
			if all := CanStop(f, m); all == nil != strings.Contains(c.canStop, m.ID) {
				t.Errorf("%v on %s: the obstacles for %s are %v", c.fault, c.affected, m.ID, all)
			}
		}
	}
}

func TestBadCertificateIsNoReasonToReplaceAMember(t *testing.T) {
	untrusted := &tls.CertificateVerificationError{Err: errors.New("unknown authority")}
	alert := errors.New("error reading server preface: remote error: tls: expired certificate")
	for _, c := range []struct {
		observed Observation
		want     string
	}{
		{Unreached("any words", untrusted), "--renew"},
		{Unreached("any words", alert), "--renew"},
		{Unreached("no such host certificates.example", errors.New("no such host")), "replace it"},
	} {
		m := Member{Name: "a", Observed: []Observation{c.observed}}
		if f := m.Findings()[0]; !strings.Contains(f.Remedy, c.want) {
			t.Errorf("%+v: %s", c.observed, f.Remedy)
		}
	}
}
