package config

import (
	"fmt"
	"slices"
	"testing"
)

// TestNewFlagsIgnoreEtcdVariables: an environment that worked with 0.2.0 may have such names.
func TestNewFlagsIgnoreEtcdVariables(t *testing.T) {
	s := &settings{}
	var used []string
	err := s.eachVariable(Input{Environment: []string{"ETCD_LEARNER=x", "ETCD_ZONE=a b", "KVORUM_ZONE=a"}},
		func(variable, _, _ string) error {
			used = append(used, variable)
			return nil
		})
	if err != nil || !slices.Equal(used, []string{"KVORUM_ZONE"}) {
		t.Errorf("used %v, %v", used, err)
	}
}

func TestStatefulSetVoters(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "1")
	for _, c := range []struct {
		pod, voters    int
		learner, fails bool
	}{{3, 0, false, false}, {2, 3, false, false}, {3, 3, true, false}, {0, 2, false, true}} {
		cfg, err := parseAs(Serve, "--statefulset=kv", "--discover=dns:kv", "--bootstrap-expect=3",
			fmt.Sprint("--name=kv-", c.pod), fmt.Sprint("--statefulset-voters=", c.voters))
		if (err != nil) != c.fails || err == nil && cfg.Entry.Join.Learner != c.learner {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
