package simrun

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	closureSuffix = regexp.MustCompile(`(\.func\d+|\.gowrap\d+|\.deferwrap\d+|-range\d+|-fm).*`)
	// product matches the functions of Kvorum, and pebble those that use Pebble's files.
	product = regexp.MustCompile(`^github.com/kvorum/kvorum(\.|/(internal|replica|host|client))`)
	pebble  = regexp.MustCompile(`/pebble/v2(\.|/vfs/atomicfs)`)
	// wrapper matches the methods of file systems and files, which only pass an error on.
	wrapper = regexp.MustCompile(`\.\(?\*?(\w*FS|\w*File|guardedDir|dirSyncGuard|osDisk)\)?\.|` +
		`/eintr\.|diskerr\.Reread`)
	// helper matches the functions whose callers decide what an error means.
	helper = regexp.MustCompile(`/internal/util/|datadir\.(exists|absent|list)$`)
)

// optional lists the calls after whose failure a function of a library continues as usual.
var optional = map[string]string{
	"os.rename": "stat", "os.ReadFile": "fstat", "vfs.wrapOSFileImpl": "statfs",
}

// role is what a function does with the error of a storage call.
type role int

const (
	forwards role = iota // a library or a wrapper
	makes                // Pebble or a helper
	decides
)

// function is a frame of a stack. Its name has no import path, and is the same for its closures.
type function struct {
	name string
	role role
}

func classify(fullName string) function {
	name := closureSuffix.ReplaceAllString(fullName, "")
	f := function{name: strings.Replace(path.Base(name), "v2.", "pebble.", 1)}
	switch {
	case wrapper.MatchString(name):
	case pebble.MatchString(name), helper.MatchString(name):
		f.role = makes
	case product.MatchString(name):
		f.role = decides
	}
	return f
}

// sitesOf returns the sites to which a call belongs. stack starts with the innermost function.
// Sites are named after functions, because line numbers change with every edit.
//
// One site is the system call in the function that makes it. The other is the innermost function
// that decides, together with its caller, because the same error can mean something else to each
// caller. All combinations of the two would be several times as many.
func sitesOf(call string, stack []function) (sites []string) {
	var maker string
	var deciders []string
	for _, f := range stack {
		if optional[f.name] == call {
			return nil
		}
		if f.role != forwards {
			maker = cmp.Or(maker, f.name)
		}
		if f.role == decides && !slices.Contains(deciders, f.name) {
			deciders = append(deciders, f.name)
		}
	}
	sites = append(sites, call+" in "+cmp.Or(maker, "a library"))
	if len(deciders) > 0 {
		sites = append(sites, strings.Join(deciders[:min(2, len(deciders))], " called by "))
	}
	return sites
}
