package fakekubelet

import (
	"slices"
	"strings"
	"testing"
)

// TestCommandLine checks that variables are expanded as in Kubernetes.
func TestCommandLine(t *testing.T) {
	s, err := ParseSpec([]byte(`{"containers": [{"name": "a", "args": ["--name=$(POD)", "$$(POD)",
		"$(NONE) $", "$(POD"], "ports": [{"name": "web", "containerPort": 80}],
		"readinessProbe": {"httpGet": {"path": "/", "port": 80}}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	c := s.Containers[0]
	got := c.commandLine("/a", map[string]string{"POD": "a-0"})
	want := []string{"/a", "--name=a-0", "$(POD)", "$(NONE) $", "$(POD"}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if s.GraceSeconds != 30 || c.Readiness.PeriodSeconds != 10 || c.Readiness.Failures != 3 {
		t.Errorf("wrong defaults: %+v %+v", s, c.Readiness)
	}
	c.Command = []string{"/b", "$(POD)"}
	if got := c.commandLine("/a", map[string]string{"POD": "x"}); !slices.Equal(got[:3],
		[]string{"/b", "x", "--name=x"}) {
		t.Errorf("with a command: %q", got)
	}
}

// TestUnsupportedSpecs checks that unsupported features are rejected rather than ignored.
func TestUnsupportedSpecs(t *testing.T) {
	for text, want := range map[string]string{
		"{}":                            "and 0 containers",
		"{initContainers: [{name: a}]}": "1 init containers",
		"containers: 3":                 "parse pod spec",

		"{restartPolicy: OnFailure, containers: [{name: a}]}": "expected Always or Never",

		"containers: [{name: a, livenessProbe: {exec: {}}}]": "probe uses undeclared port",

		"containers: [{name: a, livenessProbe: {tcpSocket: {port: web}}}]": `undeclared port "web"`,

		"containers: [{name: a, env: [{name: B, valueFrom: {secretKeyRef: {}}}]}]": "only fieldRef",
	} {
		if _, err := ParseSpec([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func FuzzExpand(f *testing.F) {
	f.Add("a$(B)$$(B)$(C)$")
	f.Fuzz(func(t *testing.T, text string) {
		if got := expand(text, nil); len(got) > len(text) ||
			!strings.Contains(text, "$$") && got != text {
			t.Errorf("%q expanded to %q", text, got)
		}
	})
}
