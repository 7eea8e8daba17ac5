package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node"
)

// prerequisites are the flags without which some others are rejected.
var prerequisites = strings.Fields(clientMTLS + peerMTLS + "--autopilot-if-new --join=http://h:1 " +
	"--peer-client-cert-file=c --peer-client-key-file=k")

// example returns a value for a flag that is not its default, and that value as fmt prints it.
func example(f *Flag) (text, printed string) {
	switch {
	case f.Choices != nil:
		text = f.Choices[slices.IndexFunc(f.Choices, func(c string) bool { return c != f.Default })]
	case f.Name == "etcd-version":
		text = "3.5.21"
	case f.Kind == Bool:
		text = fmt.Sprint(f.Default == "false")
	case f.Kind == Int, f.Kind == Uint, f.Kind == Uint32:
		text = "1000000"
	case f.Kind == Duration:
		text = "7h0m0s"
	case f.Kind == List:
		return "a,b", "[a b]"
	default:
		text = "x"
	}
	return text, text
}

func mustParse(t *testing.T, args ...string) *node.Config {
	t.Helper()
	cfg, err := parseAs(Etcd, args...)
	if err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return cfg
}

// withExample returns the configuration in which a flag has its example value.
func withExample(t *testing.T, f *Flag) *node.Config {
	t.Helper()
	text, _ := example(f)
	return mustParse(t, append(slices.Clone(prerequisites), "--"+f.Name+"="+text)...)
}

// TestFieldsTakeTheirFlags detects a field of the wrong type, a field that two flags share, and a
// later step of the builder that overwrites a field.
func TestFieldsTakeTheirFlags(t *testing.T) {
	shared, owners := new(node.Config), make(map[any]string)
	for _, f := range Flags() {
		if f.field == nil {
			continue
		}
		if other, taken := owners[f.field(shared)]; taken {
			t.Errorf("--%s and --%s have the same field", other, f.Name)
		}
		owners[f.field(shared)] = f.Name

		_, want := example(&f)
		field := reflect.ValueOf(f.field(withExample(t, &f))).Elem()
		if got := fmt.Sprint(field); got != want {
			t.Errorf("the field of --%s is %s, want %s", f.Name, got, want)
		}
	}
}

// changes returns the configurations without and with a flag, or nil if this package has no example
// of its effect.
func changes(t *testing.T, f *Flag) (before, after *node.Config) {
	t.Helper()
	if e, listed := effects[f.Name]; listed {
		return mustParse(t), mustParse(t, strings.Fields(e.args)...)
	}
	if f.field != nil {
		return mustParse(t, prerequisites...), withExample(t, f)
	}
	return nil, nil
}

// settingsOf returns the fields of the components' settings by name.
func settingsOf(c *node.Config) map[string]any {
	all := make(map[string]any)
	for _, settings := range []any{
		c.Server.Tuning, c.Server.Rules, c.Server.Compatibility, c.Hosting, c.GRPC, c.HTTP.Settings,
	} {
		v := reflect.ValueOf(settings)
		for _, field := range reflect.VisibleFields(v.Type()) {
			if !field.Anonymous {
				all[v.Type().String()+"."+field.Name] = v.FieldByIndex(field.Index).Interface()
			}
		}
	}
	return all
}

func TestEverySettingHasAFlag(t *testing.T) {
	unset := settingsOf(new(node.Config))
	delete(unset, "etcdhttp.Settings.Embedded") // function Embedded sets it
	if mustParse(t, "--forbid-open-clusters=false").AllowOpenClusters {
		delete(unset, "logical.Hosting.AllowOpenClusters") // the second field of that flag
	}
	for _, f := range Flags() {
		before, after := changes(t, &f)
		if after == nil {
			continue
		}
		old := settingsOf(before)
		for name, value := range settingsOf(after) {
			if !reflect.DeepEqual(value, old[name]) {
				delete(unset, name)
			}
		}
	}
	for name := range unset {
		t.Errorf("no flag changes %s: add a row with that field to the table", name)
	}
}

// An embedded member is an ordinary server, so each setting of a server is useful to it.
func TestServerSettingsAreEmbeddable(t *testing.T) {
	replacedByConfig := []string{"hold-upgrade", "memory-budget"}
	for _, f := range Flags() {
		before, after := changes(t, &f)
		if f.Group != Own || after == nil || slices.Contains(replacedByConfig, f.Name) {
			continue
		}
		if !f.has(embeddable) && !reflect.DeepEqual(before.Server.Tuning, after.Server.Tuning) {
			t.Errorf("--%s changes server.Tuning, but its row lacks embeddable", f.Name)
		}
	}
}
