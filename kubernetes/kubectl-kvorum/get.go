package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/printers"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// errDifferent gives diff the exit status of kubectl's.
var errDifferent = errors.New("the objects differ")

// state is the selected objects at one revision.
type state struct {
	revision int64
	objects  map[stored.Ref]*stored.Object
	// unreadable has the stored values of the objects that cannot be decoded.
	unreadable map[stored.Ref]unreadable
}

type unreadable struct {
	value string
	err   error
}

func (s *session) stateAt(
	ctx context.Context, selection history.Selection, at moment.Moment,
) (*state, error) {
	r, err := s.reader(ctx)
	if err != nil {
		return nil, err
	}
	st := &state{objects: map[stored.Ref]*stored.Object{}, unreadable: map[stored.Ref]unreadable{}}
	st.revision, err = r.Source.Revision(ctx, at)
	if err != nil {
		return nil, err
	}
	values, err := r.Values(ctx, st.revision, selection)
	s.progress.End()
	for ref, value := range values {
		o, err := r.Codec.Decode(ctx, ref, value)
		if err != nil {
			st.unreadable[ref] = unreadable{value: string(value), err: err}
			continue
		}
		st.objects[ref] = o
	}
	return st, err
}

func (st *state) content(ref stored.Ref) map[string]any {
	if o := st.objects[ref]; o != nil {
		return o.Object
	}
	return nil
}

func getCommand(s *session) *cobra.Command {
	selector := &selector{session: s}
	var at moment.Flag
	var format string
	var showSecrets, showManagers bool
	cmd := &cobra.Command{
		Use:   "get [TYPE [NAME...] | TYPE/NAME... | -f FILE] --at MOMENT",
		Short: "Print objects as they were at a moment",
		Long: `Print objects as they were at a moment, in the API version in which they were stored. Without a
type, print the namespace with all its objects.`,
		Example: `  kubectl kvorum get deployment web -n shop --at 14:03
  kubectl kvorum get secret db -n shop --at 4711 --show-secrets
  kubectl kvorum get configmaps -A --snapshot backup.db -o name`,
		RunE: func(cmd *cobra.Command, args []string) error {
			printer, err := printerFor(format)
			if err != nil {
				return err
			}
			selection, err := selector.selection(cmd.Context(), args)
			if err != nil {
				return err
			}
			st, err := s.stateAt(cmd.Context(), selection, at.Moment)
			if err != nil {
				return err
			}
			var items []unstructured.Unstructured
			for _, ref := range slices.SortedFunc(maps.Keys(st.objects), stored.Ref.Compare) {
				o := st.objects[ref]
				if o.Unknown != "" {
					s.warn(newerFields(ref))
				}
				if !showManagers {
					o.SetManagedFields(nil)
				}
				if !showSecrets {
					o.Object = hideSecret(ref, o.Object, nil, "")
				}
				items = append(items, o.Unstructured)
			}
			isSingle := len(selection) == 1 && selection[0].Name != ""
			return errors.Join(s.printObjects(printer, items, isSingle), st.problems(selection))
		},
	}
	flags := cmd.Flags()
	flags.Var(&at, "at", "the `moment` (default: the latest one in the source)")
	flags.StringVarP(&format, "output", "o", "yaml",
		"output `format`: yaml, json, name or jsonpath=TEMPLATE")
	flags.BoolVar(&showManagers, "show-managed-fields", false, "include metadata.managedFields")
	addSecretsFlag(flags, &showSecrets)
	selector.addNamespacesFlag(flags)
	selector.addFileFlag(flags)
	return cmd
}

func newerFields(ref stored.Ref) string {
	return fmt.Sprintf("%v has fields that are newer than this plugin, and are not shown", ref)
}

func printerFor(format string) (printers.ResourcePrinter, error) {
	switch name, template, _ := strings.Cut(format, "="); name {
	case "yaml":
		return &printers.YAMLPrinter{}, nil
	case "json":
		return &printers.JSONPrinter{}, nil
	case "name":
		return &printers.NamePrinter{}, nil
	case "jsonpath":
		printer, err := printers.NewJSONPathPrinter(template)
		if err != nil {
			return nil, usage.Errorf("invalid --output template: %w", err)
		}
		return printer, nil
	}
	return nil, usage.Errorf("invalid --output %q: expected yaml, json, name or jsonpath=TEMPLATE",
		format)
}

func (s *session) printObjects(
	printer printers.ResourcePrinter, items []unstructured.Unstructured, isSingle bool,
) error {
	switch {
	case isSingle && len(items) == 0:
		return nil
	case isSingle:
		return printer.PrintObj(&items[0], s.out)
	}
	list := &unstructured.UnstructuredList{Items: items}
	list.SetAPIVersion("v1")
	list.SetKind("List")
	return printer.PrintObj(list, s.out)
}

// problems returns an error for each selected object that is missing from the output.
func (st *state) problems(selection history.Selection) error {
	var all []error
	for _, ref := range slices.SortedFunc(maps.Keys(st.unreadable), stored.Ref.Compare) {
		all = append(all, fmt.Errorf("cannot read %v, because %w", ref, st.unreadable[ref].err))
	}
	for _, ref := range selection {
		if ref.Name != "" && !st.has(ref) {
			all = append(all, fmt.Errorf("%v did not exist at revision %d", ref, st.revision))
		}
	}
	return errors.Join(all...)
}

func (st *state) has(ref stored.Ref) bool {
	return st.objects[ref] != nil || st.unreadable[ref].err != nil
}

func diffCommand(s *session) *cobra.Command {
	selector := &selector{session: s}
	var from, to moment.Flag
	var showSecrets bool
	cmd := &cobra.Command{
		Use:   "diff [TYPE [NAME...] | TYPE/NAME... | -f FILE] --from MOMENT",
		Short: "Show how objects differ between two moments",
		Long: `Show how objects differ between two moments, without their status. Without a type, compare the
namespace with all its objects, except those that controllers rebuild.

As with "kubectl diff", the exit status is 1 if there are differences.`,
		Example: `  kubectl kvorum diff deployment web -n shop --from 30m
  kubectl kvorum diff -n shop --from 14:00 --to 14:05`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if from.IsZero() {
				return usage.Errorf("specify --from, such as --from 30m")
			}
			selection, err := selector.selection(cmd.Context(), args)
			if err != nil {
				return err
			}
			selection = withContents(selection)
			a, err := s.stateAt(cmd.Context(), selection, from.Moment)
			if err != nil {
				return err
			}
			b, err := s.stateAt(cmd.Context(), selection, to.Moment)
			if err != nil {
				return err
			}
			return s.printDiffs(selection, a, b, showSecrets)
		},
	}
	flags := cmd.Flags()
	flags.Var(&from, "from", "the earlier `moment`")
	flags.Var(&to, "to", "the later `moment` (default: the latest one in the source)")
	addSecretsFlag(flags, &showSecrets)
	selector.addNamespacesFlag(flags)
	selector.addFileFlag(flags)
	return cmd
}

func (s *session) printDiffs(selection history.Selection, a, b *state, showSecrets bool) error {
	var refs []stored.Ref
	for _, st := range []*state{a, b} {
		refs = slices.AppendSeq(refs, maps.Keys(st.objects))
		refs = slices.AppendSeq(refs, maps.Keys(st.unreadable))
	}
	slices.SortFunc(refs, stored.Ref.Compare)
	for _, ref := range selection {
		if ref.Name != "" && !a.has(ref) && !b.has(ref) {
			return fmt.Errorf("%v existed at neither revision %d nor %d", ref, a.revision,
				b.revision)
		}
	}
	if len(refs) == 0 {
		return fmt.Errorf("found no such object at revision %d or %d: check the namespace",
			a.revision, b.revision)
	}
	labels := [2]string{fmt.Sprint("revision ", a.revision), fmt.Sprint("revision ", b.revision)}
	count := 0
	for _, ref := range slices.Compact(refs) {
		if err := cmp.Or(a.unreadable[ref].err, b.unreadable[ref].err); err != nil {
			if a.unreadable[ref].value != b.unreadable[ref].value {
				s.warn(fmt.Sprintf("%v has changed, but cannot be shown, because %v", ref, err))
				count++
			}
			continue
		}
		before, after := a.objects[ref], b.objects[ref]
		if cmp.Or(before, after).IsRebuilt() && selection[selection.Index(ref)].Resource.Empty() {
			continue
		}
		objects := [2]map[string]any{a.content(ref), b.content(ref)}
		differs, err := printDiff(s.out, ref, labels, objects, showSecrets)
		if err != nil {
			return err
		}
		if before != nil && after != nil && before.Unknown != after.Unknown {
			s.warn(newerFields(ref))
			differs = true
		}
		if differs {
			count++
		}
	}
	fmt.Fprintf(s.errOut, "%s changed from revision %d to revision %d.\n",
		textutil.Pluralize(count, "object"), a.revision, b.revision)
	if count > 0 {
		return errDifferent
	}
	return nil
}
