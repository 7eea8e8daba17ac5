package health

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/client/memberspb"
)

func TestChecklistIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/operations/production-checklist.md")
	for _, r := range checklist {
		if !strings.Contains(string(page), "`"+string(r.code)+"`") {
			t.Errorf("docs/operations/production-checklist.md lacks %s (error: %v)", r.code, err)
		}
	}
}

func TestChecklistComparesMembers(t *testing.T) {
	members := []Member{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	reviews := make(map[string]*Review)
	expect := func(code Code, fails bool) {
		t.Helper()
		all := CheckProduction(Facts{Root: Store{Members: members}}, reviews, nil)
		if fails != slices.ContainsFunc(all, func(f Finding) bool {
			return f.Code == code && f.Severity == Error
		}) {
			t.Errorf("%s: want %t, got %v", code, fails, all)
		}
	}
	expect(Unchecked, true)
	for id, size := range map[string]string{"a": "1GiB", "b": "1GiB", "c": "2GiB"} {
		reviews[id] = &Review{Settings: map[string]string{"memory-budget": size}}
	}
	expect(Unchecked, false)
	expect(SettingsDiffer, true)
	expect(NoRedundancy, false)
	members[2].Learner = true
	expect(SettingsDiffer, false)
	expect(NoRedundancy, true)
	members[0].Witness = &memberspb.Witness{ID: "w"}
	expect(NoRedundancy, false)
	members[0].ConfigMissing = true
	expect(RestartFails, false)
	all := CheckProduction(Facts{Root: Store{Members: members}}, reviews, nil)
	if !slices.ContainsFunc(all, func(f Finding) bool { return f.Code == RestartFails }) {
		t.Errorf("no warning of the missing configuration file: %v", all)
	}
	members[0].Observe(Observation{Code: TLSInvalid})
	expect(TLSInvalid, true)
	members = members[2:] // no voter is known, as before the bootstrap
	expect(NoRedundancy, false)
}
