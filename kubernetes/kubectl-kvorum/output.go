package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pmezard/go-difflib/difflib"
	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// listOutput is the -o flag of a list. It is empty for a table.
type listOutput string

func (o *listOutput) add(flags *pflag.FlagSet) {
	flags.VarP(o, "output", "o", "output format: json or yaml")
}

func (o *listOutput) String() string { return string(*o) }

func (o *listOutput) Type() string { return "format" }

func (o *listOutput) Set(format string) error {
	if format != "json" && format != "yaml" {
		return errors.New("expected json or yaml")
	}
	*o = listOutput(format)
	return nil
}

func (o *listOutput) print(out io.Writer, value any) error {
	if *o == "json" {
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "    ")
		return encoder.Encode(value)
	}
	data, err := yaml.Marshal(value)
	if err == nil {
		_, err = out.Write(data)
	}
	return err
}

func addSecretsFlag(flags *pflag.FlagSet, show *bool) {
	flags.BoolVar(show, "show-secrets", false, "show the contents of Secrets")
}

// hideSecret replaces the contents of a Secret, and marks the values that differ from those in
// other, which may be nil. The replacement is not base64, so the output cannot be applied by
// mistake.
func hideSecret(ref stored.Ref, o, other map[string]any, mark string) map[string]any {
	if ref.Resource != stored.Secrets || o == nil {
		return o
	}
	hidden := (&unstructured.Unstructured{Object: o}).DeepCopy().Object
	// Many tools keep a copy of the contents in an annotation.
	for _, path := range []fields.Path{{"data"}, {"metadata", "annotations"}} {
		values, _ := fields.Lookup(hidden, path).(map[string]any)
		for name, value := range values {
			values[name] = "<hidden>"
			theirs := fields.Lookup(other, append(path, name))
			if theirs != nil && theirs != value {
				values[name] = "<hidden, " + mark + ">"
			}
		}
	}
	return hidden
}

// printDiff prints a unified diff of two versions of an object, each of which may be nil. It omits
// the status and the API server's bookkeeping, and reports whether it has printed anything.
func printDiff(
	out io.Writer, ref stored.Ref, labels [2]string, objects [2]map[string]any, showSecrets bool,
) (bool, error) {
	for i, o := range objects {
		if o != nil {
			objects[i] = fields.Intent(o)
			// It repeats the other changes on one long line.
			fields.RemoveAnnotations(objects[i], fields.LastApplied)
		}
	}
	if !showSecrets {
		objects = [2]map[string]any{
			hideSecret(ref, objects[0], objects[1], labels[0]),
			hideSecret(ref, objects[1], objects[0], labels[1]),
		}
	}
	var lines [2][]string
	for i, o := range objects {
		if o == nil {
			continue
		}
		text, err := yaml.Marshal(o)
		if err != nil {
			return false, err
		}
		lines[i] = slices.Collect(strings.Lines(string(text)))
	}
	return !slices.Equal(lines[0], lines[1]), difflib.WriteUnifiedDiff(out, difflib.UnifiedDiff{
		A: lines[0], FromFile: fmt.Sprintf("%v (%s)", ref, labels[0]),
		B: lines[1], ToFile: fmt.Sprintf("%v (%s)", ref, labels[1]),
		Context: 3,
	})
}
