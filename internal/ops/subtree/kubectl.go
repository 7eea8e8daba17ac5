package subtree

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// A KubernetesError has at most maxCommands commands that restore, each for maxNames objects.
const (
	maxCommands = 5
	maxNames    = 20
)

// The paths of the two resources whose objects contain others.
const (
	namespacesPath = "namespaces"
	crdsPath       = "apiextensions.k8s.io/customresourcedefinitions"
)

// derivedPaths has the resources that the control plane maintains, and that no user restores.
var derivedPaths = []string{
	"events", "leases", "masterleases", "peerserverleases", "ranges", "minions", "ipaddresses",
	"services/endpoints", "endpointslices",
}

// KubernetesError is returned if an undo would take back writes of a Kubernetes API server.
type KubernetesError struct {
	// Commands has the command lines of the kubectl plugin that do so safely. They lack the flags
	// that select the store.
	Commands []string
	// Repair reverts those of the undone revisions that bypassed the API server, if there are any.
	Repair UndoOptions
	// IsWriterUnknown is set if the history that could show a direct write is not available.
	IsWriterUnknown bool

	example objectChange
}

func newKubernetesError(changes []objectChange) *KubernetesError {
	changes = principalChanges(changes)
	return &KubernetesError{Commands: kubectlCommands(changes), example: changes[0]}
}

func (e *KubernetesError) Error() string {
	text := fmt.Sprintf("nothing was written, because this undo would change Kubernetes objects, "+
		"such as %q, without the API server: restore them with \"kubectl kvorum\"",
		e.example.typedName())
	if e.IsWriterUnknown {
		text += progname.Adapt("; if they were changed directly in the store, which the " +
			"available history does not show, use \"kvorum subtree export PREFIX --at MOMENT\" " +
			"and \"kvorum subtree import\"")
	}
	return text
}

func (o objectChange) typedName() string { return o.Resource.Name() + "/" + o.Name }

func (o objectChange) isDerived() bool { return slices.Contains(derivedPaths, o.Resource.Path) }

// restoresOthers reports whether the object is a deleted namespace or custom resource definition.
func (o objectChange) restoresOthers() bool {
	return o.action == Create && (o.Resource.Path == namespacesPath || o.Resource.Path == crdsPath)
}

// principalChanges returns the changes that the others follow from, sorted. It is never empty.
func principalChanges(changes []objectChange) []objectChange {
	type container struct{ etcdPrefix, path, name string }
	isRestored := make(map[container]bool)
	for _, o := range changes {
		if o.restoresOthers() {
			isRestored[container{o.Resource.EtcdPrefix(), o.Resource.Path, o.Name}] = true
		}
	}
	isContained := func(o objectChange) bool {
		prefix := o.Resource.EtcdPrefix()
		return isRestored[container{prefix, namespacesPath, o.Namespace}] ||
			isRestored[container{prefix, crdsPath, o.Resource.Name()}]
	}
	for _, follows := range []func(objectChange) bool{
		isContained,
		objectChange.isDerived,
		func(o objectChange) bool { return o.HasOwner },
	} {
		if rest := slices.DeleteFunc(slices.Clone(changes), follows); len(rest) > 0 {
			changes = rest
		}
	}
	slices.SortFunc(changes, func(a, b objectChange) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace),
			cmp.Compare(a.Resource.KeyPrefix, b.Resource.KeyPrefix), cmp.Compare(a.Name, b.Name))
	})
	return changes
}

// kubectlCommand is a command line of the plugin without the names, which follow head.
type kubectlCommand struct{ head, flags string }

// kubectlCommands returns the commands for sorted changes. If they do not cover all changes, the
// last one shows the history.
func kubectlCommands(changes []objectChange) (lines []string) {
	var commands []kubectlCommand
	names := make(map[kubectlCommand][]string)
	var uncovered []objectChange
	for _, o := range changes {
		c, name, ok := o.command()
		isNew := names[c] == nil
		if !ok || (isNew && len(commands) == maxCommands) || len(names[c]) == maxNames {
			uncovered = append(uncovered, o)
			continue
		}
		if isNew {
			commands = append(commands, c)
		}
		names[c] = append(names[c], textutil.ShellWord(name))
	}
	for _, c := range commands {
		lines = append(lines, "kubectl kvorum "+c.head+" "+strings.Join(names[c], " ")+c.flags)
	}
	if len(uncovered) > 0 {
		lines = append(lines, historyCommand(uncovered))
	}
	return lines
}

// command returns the command that takes a change back, and the name of the object in it.
func (o objectChange) command() (_ kubectlCommand, name string, ok bool) {
	flags := prefixFlag(o.Resource)
	if o.Namespace != "" {
		flags = " -n " + textutil.ShellWord(o.Namespace) + flags
	}
	switch {
	// An object's name is untrusted. It must not act as a flag, or control a terminal.
	case o.isDerived() || strings.HasPrefix(o.Name, "-") || !isPrintable(o.typedName()+flags):
	case o.action == Create && o.Resource.Path == namespacesPath:
		return kubectlCommand{"undelete namespace", flags}, o.Name, true
	case o.action == Create && o.Resource.Path == crdsPath:
		return kubectlCommand{"undelete crd", flags}, o.Name, true
	case o.action == Create:
		return kubectlCommand{"undelete", flags}, o.typedName(), true
	case o.action == Update && o.revision != 0:
		head := "revert " + textutil.ShellWord(o.Resource.Name())
		return kubectlCommand{head, fmt.Sprintf(" --to %d%s", o.revision, flags)}, o.Name, true
	}
	// The undo would delete a newer object. That can destroy a volume, so no command suggests it.
	return kubectlCommand{}, "", false
}

// historyCommand returns the command that lists some changes.
func historyCommand(changes []objectChange) string {
	first := changes[0]
	line, since := "kubectl kvorum history -n "+textutil.ShellWord(first.Namespace), first.revision
	for _, o := range changes {
		if o.Namespace == "" || o.Namespace != first.Namespace || !isPrintable(o.Namespace) {
			line = "kubectl kvorum history -A"
		}
		since = min(since, o.revision)
	}
	if since != 0 {
		line += fmt.Sprintf(" --since %d", since)
	}
	if first.isDerived() {
		line += " --all-changes"
	}
	return line + prefixFlag(first.Resource)
}

func prefixFlag(r kubeobject.Resource) string {
	if r.EtcdPrefix() == kubeobject.DefaultPrefix {
		return ""
	}
	prefix := cmp.Or(strings.TrimSuffix(r.EtcdPrefix(), "/"), "/")
	return " " + textutil.ShellWord("--etcd-prefix="+prefix)
}

func isPrintable(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' })
}
