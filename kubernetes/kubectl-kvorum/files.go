package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

const maxManifestBytes = 256 << 20

func (s *selector) addFileFlag(flags *pflag.FlagSet) {
	flags.StringSliceVarP(&s.files, "filename", "f", nil,
		"select the objects in this manifest `file` or directory, or - for standard input")
}

// selectFiles returns the objects of the manifests, in the order in which kubectl applies them.
func (s *selector) selectFiles(
	ctx context.Context, namespace string, isExplicit bool,
) (selection history.Selection, _ error) {
	var objects []*unstructured.Unstructured
	for _, name := range s.files {
		more, err := s.readManifests(name)
		if err != nil {
			return nil, usage.Errorf("--filename %s: %w", name, err)
		}
		objects = append(objects, more...)
	}
	for _, o := range objects {
		if o.GetKind() == "CustomResourceDefinition" {
			s.define(o)
		}
	}
	for _, o := range objects {
		r, err := s.resolve(ctx, strings.ToLower(o.GroupVersionKind().GroupKind().String()))
		if err != nil {
			return nil, err
		}
		ref := stored.Ref{Resource: r.GroupResource, Name: o.GetName()}
		if r.isNamespaced {
			ref.Namespace = cmp.Or(o.GetNamespace(), namespace)
		}
		if r.isNamespaced && isExplicit && ref.Namespace != namespace {
			return nil, usage.Errorf("the manifest of %s has the namespace %s, not %s: omit -n",
				ref.Argument(), ref.Namespace, namespace)
		}
		if !slices.Contains(selection, ref) {
			selection = append(selection, ref)
		}
	}
	if len(selection) == 0 {
		return nil, usage.Errorf("found no object in %s", strings.Join(s.files, ", "))
	}
	return selection, nil
}

func (s *selector) readManifests(name string) (objects []*unstructured.Unstructured, _ error) {
	if name == "-" {
		return parseManifests(bounded.ReadAll(s.in, maxManifestBytes))
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return parseManifests(bounded.ReadFile(name, maxManifestBytes))
	}
	for _, entry := range entries {
		if !slices.Contains([]string{".json", ".yaml", ".yml"}, filepath.Ext(entry.Name())) {
			continue
		}
		path := filepath.Join(name, entry.Name())
		more, err := parseManifests(bounded.ReadFile(path, maxManifestBytes))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entry.Name(), err)
		}
		objects = append(objects, more...)
	}
	return objects, nil
}

// parseManifests takes the results of a read.
func parseManifests(data []byte, readErr error) (objects []*unstructured.Unstructured, _ error) {
	if readErr != nil {
		return nil, readErr
	}
	add := func(item runtime.Object) error {
		o := item.(*unstructured.Unstructured)
		if o.GetKind() == "" || o.GetName() == "" {
			return errors.New("an object lacks its kind or its metadata.name")
		}
		objects = append(objects, o)
		return nil
	}
	decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(textutil.DecodeBOM(data)), 4096)
	for {
		o := &unstructured.Unstructured{}
		err := decoder.Decode(&o.Object)
		switch {
		case errors.Is(err, io.EOF):
			return objects, nil
		case err != nil, len(o.Object) == 0: // a document may have only comments
		case o.IsList():
			err = o.EachListItem(add)
		default:
			err = add(o)
		}
		if err != nil {
			return nil, err
		}
	}
}
