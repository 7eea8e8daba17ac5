package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/restmapper"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// selector turns kubectl's arguments into a selection.
type selector struct {
	*session
	allNamespaces bool
	files         []string

	// definitions has the custom resources of the files and of the past.
	definitions []definition
	mapper      meta.RESTMapper
}

// resource is a type of objects.
type resource struct {
	schema.GroupResource
	isNamespaced bool
}

// commonTypes has the built-in resources that are asked for most, by all their names.
var commonTypes = func() map[string]resource {
	types := map[string]resource{}
	add := func(isNamespaced bool, group, names string) {
		all := strings.Fields(names)
		r := resource{schema.GroupResource{Group: group, Resource: all[0]}, isNamespaced}
		for _, name := range all {
			types[name] = r
			types[strings.TrimSuffix(name+"."+group, ".")] = r
		}
	}
	add(false, "", "namespaces namespace ns")
	add(false, "", "persistentvolumes persistentvolume pv")
	add(false, stored.CRDs.Group, "customresourcedefinitions customresourcedefinition crds crd")
	add(true, "", "configmaps configmap cm")
	add(true, "", "persistentvolumeclaims persistentvolumeclaim pvc")
	add(true, "", "pods pod po")
	add(true, "", "secrets secret")
	add(true, "", "serviceaccounts serviceaccount sa")
	add(true, "", "services service svc")
	add(true, "apps", "daemonsets daemonset ds")
	add(true, "apps", "deployments deployment deploy")
	add(true, "apps", "statefulsets statefulset sts")
	add(true, "batch", "cronjobs cronjob cj")
	add(true, "batch", "jobs job")
	add(true, "networking.k8s.io", "ingresses ingress ing")
	return types
}()

// selection accepts TYPE[,TYPE] [NAME...], or TYPE/NAME..., or the files. Without any, it selects
// the whole namespace.
func (s *selector) selection(ctx context.Context, args []string) (history.Selection, error) {
	namespace, isExplicit, err := s.namespace()
	switch {
	case err != nil:
		return nil, err
	case len(s.files) > 0 && len(args) > 0:
		return nil, usage.Errorf("specify either objects or --filename")
	case len(s.files) > 0:
		return s.selectFiles(ctx, namespace, isExplicit)
	case s.allNamespaces:
		namespace = ""
	}
	if len(args) == 0 {
		return history.Selection{{Namespace: namespace}}, nil
	}
	pairs, err := splitArguments(args)
	if err != nil {
		return nil, err
	}
	var selection history.Selection
	for _, pair := range pairs {
		r, err := s.resolve(ctx, strings.ToLower(pair[0]))
		if err != nil {
			return nil, err
		}
		ref := stored.Ref{Resource: r.GroupResource, Name: pair[1]}
		if r.isNamespaced && s.allNamespaces && ref.Name != "" {
			return nil, usage.Errorf("a name needs a namespace: replace --all-namespaces with -n")
		}
		if r.isNamespaced {
			ref.Namespace = namespace
		}
		if !slices.Contains(selection, ref) {
			selection = append(selection, ref)
		}
	}
	return selection, nil
}

// splitArguments returns pairs of a type and a name, which is empty for all objects of the type.
func splitArguments(args []string) (pairs [][2]string, _ error) {
	hasSlashes := strings.Contains(args[0], "/")
	for i, arg := range args {
		types, name := args[0], arg
		switch {
		case strings.Contains(arg, "/") != hasSlashes:
			return nil, usage.Errorf("specify either TYPE NAME... or TYPE/NAME..., but not both")
		case hasSlashes:
			types, name, _ = strings.Cut(arg, "/")
		case i == 0 && len(args) > 1:
			continue
		case i == 0:
			name = ""
		}
		isNamed := hasSlashes || len(args) > 1
		if isNamed && (name == "" || len(content.IsPathSegmentName(name)) > 0) {
			return nil, usage.Errorf("invalid name %q: is a variable empty?", name)
		}
		for one := range strings.SplitSeq(types, ",") {
			if one == "" {
				return nil, usage.Errorf("the resource type is empty: is a variable empty?")
			}
			pairs = append(pairs, [2]string{one, name})
		}
	}
	return pairs, nil
}

// resolve returns the resource for a plural, singular or short name, with or without its group.
func (s *selector) resolve(ctx context.Context, name string) (resource, error) {
	if name == "all" {
		return resource{}, usage.Errorf("the category \"all\" is not supported: omit the type, " +
			"or, to bring back all that a namespace has lost, run \"kubectl kvorum undelete " +
			"namespace NAME --at MOMENT\"")
	}
	// A snapshot can be read without a cluster, so the common types need no discovery.
	if r, ok := commonTypes[name]; ok {
		return r, nil
	}
	if r, ok := s.defined(name); ok {
		return r, nil
	}
	r, discoveryErr := s.discover(name)
	if discoveryErr == nil {
		return r, nil
	}
	if meta.IsAmbiguousError(discoveryErr) {
		return r, usage.Errorf("%w: add the group", discoveryErr)
	}
	if err := s.readDefinitions(ctx); err != nil {
		return r, err
	}
	if r, ok := s.defined(name); ok {
		return r, nil
	}
	if !meta.IsNoMatchError(discoveryErr) {
		return r, fmt.Errorf("cannot look up the resource type %q: %w", name, discoveryErr)
	}
	return r, usage.Errorf("neither the server nor the history has the resource type %q: "+
		"\"kubectl api-resources\" lists the types", name)
}

func (s *selector) discover(name string) (resource, error) {
	if s.mapper == nil {
		config, err := s.restConfig()
		if err != nil {
			return resource{}, err
		}
		client, err := discovery.NewDiscoveryClientForConfig(config)
		if err != nil {
			return resource{}, err
		}
		cached := memory.NewMemCacheClient(client)
		s.mapper = restmapper.NewShortcutExpander(restmapper.NewDeferredDiscoveryRESTMapper(cached),
			cached, nil)
	}
	withVersion, withoutVersion := schema.ParseResourceArg(name)
	kind, err := s.mapper.KindFor(withoutVersion.WithVersion(""))
	if meta.IsNoMatchError(err) && withVersion != nil {
		kind, err = s.mapper.KindFor(*withVersion)
	}
	if err != nil {
		return resource{}, err
	}
	mapping, err := s.mapper.RESTMapping(kind.GroupKind())
	if err != nil {
		return resource{}, err
	}
	return resource{
		GroupResource: mapping.Resource.GroupResource(),
		isNamespaced:  mapping.Scope.Name() == meta.RESTScopeNameNamespace,
	}, nil
}

// definition is a custom resource with all its names, in lowercase.
type definition struct {
	resource
	names []string
}

func (s *selector) define(crd *unstructured.Unstructured) {
	text := func(path ...string) string {
		value, _, _ := unstructured.NestedString(crd.Object, path...)
		return strings.ToLower(value)
	}
	d := definition{resource: resource{
		GroupResource: schema.ParseGroupResource(crd.GetName()),
		isNamespaced:  text("spec", "scope") == "namespaced",
	}}
	d.names, _, _ = unstructured.NestedStringSlice(crd.Object, "spec", "names", "shortNames")
	d.names = append(d.names, d.Resource, text("spec", "names", "singular"),
		text("spec", "names", "kind"))
	s.definitions = append(s.definitions, d)
}

func (s *selector) defined(name string) (resource, bool) {
	name, group, _ := strings.Cut(name, ".")
	for _, d := range s.definitions {
		if slices.Contains(d.names, name) && (group == "" || group == d.Group) {
			return d.resource, true
		}
	}
	return resource{}, false
}

// readDefinitions adds the CRDs that the store has, and those that were deleted within its history.
func (s *selector) readDefinitions(ctx context.Context) error {
	r, err := s.reader(ctx)
	if err != nil {
		return err
	}
	crds := history.Selection{{Resource: stored.CRDs}}
	latest, err := r.Source.Revision(ctx, moment.Moment{})
	if err != nil {
		return err
	}
	values, err := r.Values(ctx, latest, crds)
	if err != nil {
		return err
	}
	for _, ref := range slices.SortedFunc(maps.Keys(values), stored.Ref.Compare) {
		crd, err := r.Codec.Decode(ctx, ref, values[ref])
		if err != nil {
			return fmt.Errorf("cannot read %v, because %w", ref, err)
		}
		s.define(&crd.Unstructured)
	}
	deletions, _, err := r.Deletions(ctx, history.Query{Selection: crds, Since: history.Beginning})
	for _, d := range slices.Backward(deletions) {
		if d.Err == nil {
			s.define(&d.Before.Unstructured)
		}
	}
	return err
}
