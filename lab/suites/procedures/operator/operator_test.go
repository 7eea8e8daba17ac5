package operator

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

func TestGenerateIsDeterministicAndParses(t *testing.T) {
	for seed := range uint64(1000) {
		s := Generate(seed)
		parsed, err := Parse(s.String())
		must(t, err)
		if !reflect.DeepEqual(s, Generate(seed)) || !reflect.DeepEqual(s, parsed) {
			t.Fatalf("seed %d: %v, then %v, parsed as %v", seed, s, Generate(seed), parsed)
		}
	}
}

func TestTwoHundredSeedsCoverEveryActionAndConfiguration(t *testing.T) {
	seen, configs := make(map[Action]bool), make(map[Config]bool)
	for seed := range uint64(200) {
		s := Generate(seed + 1)
		configs[s.Config] = true
		for _, step := range s.Steps {
			seen[step.Action] = true
		}
	}
	for _, action := range actions {
		if !seen[action] {
			t.Errorf("no sequence has the action %s", action)
		}
	}
	if len(configs) != 4*3+2*2 {
		t.Errorf("got the configurations %v, expected four sizes of three subjects, and two "+
			"buckets with and without autopilot", configs)
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"host 3: kill ab, write", "store 1:", "store 2: kill c", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := Parse(text); err == nil {
			if again, err := Parse(s.String()); err != nil || !reflect.DeepEqual(s, again) {
				t.Fatalf("%q was parsed as %v, and then as %v (%v)", text, s, again, err)
			}
		}
	})
}

func TestParseNamesTheMistake(t *testing.T) {
	for text, want := range map[string]string{
		"etcd 3: write":   `invalid cluster "etcd 3"`,
		"store 9: write":  `invalid cluster "store 9"`,
		"store 3: drop a": `unknown action "drop"`,
		"store 2: kill c": `unknown machine 'c'`,
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, expected %s", text, err, want)
		}
	}
}

func broken(err error) Rule {
	if v, ok := errors.AsType[*Violation](err); ok {
		return v.Rule
	}
	return ""
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
